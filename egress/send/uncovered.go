package send

import (
	"strings"
	"sync/atomic"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
)

// uncovered records the kinds of data that a storage's out-of-order window has turned out not to cover, in a lane that
// sends older samples than the live ones. Without it, each request of the lane would be refused first, and cross the
// link twice.
type uncovered struct {
	exemplars, histograms atomic.Bool
}

// strip takes exemplars and metadata out of a request that was not accepted with them.
func (s *Sender) strip(r *payload.Request) {
	s.Metrics.exemplars.Add(float64(r.Counts().Exemplars))
	r.RemoveExtras()
}

// recordExemplars learns from a response whether the storage refuses the lane's exemplars. It must be called before the
// request leaves the gate, so that the next request already omits them.
func (s *Sender) recordExemplars(r *payload.Request, a client.Answer) {
	isAboutExemplars := a.Outcome == client.Refused && strings.Contains(a.Text, "exemplar") && r.Counts().Exemplars > 0
	if !isAboutExemplars || !s.Finder.Lane.IsBehindLive() {
		return
	}
	if wasKnown := s.uncovered.exemplars.Swap(true); !wasKnown {
		s.Logger.Warn("destination refuses exemplars that are older than its newest ones; these samples are sent without them",
			"err", a.String())
	}
}

// leaveOutExemplars takes the exemplars out of a request if the storage would refuse them.
func (s *Sender) leaveOutExemplars(r *payload.Request) {
	if s.uncovered.exemplars.Load() {
		s.Metrics.exemplars.Add(float64(r.Counts().Exemplars))
		r.RemoveExemplars()
	}
}

// separateHistograms divides a request into floats and histograms if the storage may refuse only the latter. That is
// assumed once it has refused a mixed request in a lane that is behind live: some out-of-order windows cover only
// floats.
func (s *Sender) separateHistograms(r *payload.Request) payload.Division {
	if c := r.Counts(); !s.uncovered.histograms.Load() || c.Floats == 0 || c.Histograms == 0 {
		return r.Whole()
	}
	if in := r.Inspect(); in.Shape.IsMixed {
		return in.ByKind()
	}
	return r.Whole()
}
