package send

import (
	"strings"
	"sync/atomic"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/payload"
)

// uncovered is what a storage's out-of-order window has turned out not to cover, in a lane behind the live samples.
// Without this memory, each request of the lane would cross the link twice.
type uncovered struct {
	exemplars, histograms atomic.Bool
}

// strip takes exemplars and metadata out of a request that was not accepted with them.
func (s *Sender) strip(r *payload.Request) {
	s.Metrics.exemplars.Add(float64(r.Counts().Exemplars))
	r.RemoveExtras()
}

// recordExemplars learns from a response whether the storage refuses the lane's exemplars. That must be known before the
// request makes room for the next one.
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

// separateHistograms divides a request into floats and histograms if the storage may refuse only the latter.
func (s *Sender) separateHistograms(r *payload.Request) payload.Division {
	if c := r.Counts(); !s.uncovered.histograms.Load() || c.Floats == 0 || c.Histograms == 0 {
		return r.Whole()
	}
	if in := r.Inspect(); in.Shape.IsMixed {
		return in.ByKind()
	}
	return r.Whole()
}
