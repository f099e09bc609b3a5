package fsm

import (
	"cmp"
	"fmt"
	"time"
)

// The results of a VerifyRun.
const (
	VerifyComplete = "complete"
	VerifyFindings = "findings"
	VerifyWaiting  = "waiting" // all that the storage lacks is still on its way
	VerifyFailed   = "failed"
)

const (
	// VerifyReach is how far back a run must reach to stand for all earlier time. Servers keep little more.
	VerifyReach = 7 * 24 * time.Hour
	// findingsKeptFor is how long findings outlast complete runs of other periods. The next nightly run is later than that.
	findingsKeptFor = 20 * time.Hour
)

// VerifyRun is the result of one run of `highlander verify`. It may be applied twice, and needs Level7. From Level8
// on the leader writes a Proof in its place, so the rules in this file never change.
type VerifyRun struct {
	Destination string `json:"destination"`
	Result      string `json:"result"`
	Period      Period `json:"period"`
	Findings    Period `json:"findings"` // encloses them
	Groups      uint64 `json:"groups"`   // how many were compared
	// IsNarrowed says that flags have left out series or servers. Such a run proves nothing about the rest.
	IsNarrowed    bool  `json:"narrowed,omitempty"`
	IsEverySeries bool  `json:"every_series,omitempty"`
	Time          int64 `json:"time"`
}

func (r *VerifyRun) encodeOrDecode(c *codec) {
	c.names(&r.Destination)
	c.operation(&r.Result, VerifyComplete, VerifyFindings, VerifyWaiting, VerifyFailed)
	c.ints(&r.Period.From, &r.Period.To, &r.Findings.From, &r.Findings.To, &r.Time)
	c.uints(&r.Groups)
	c.bool(&r.IsNarrowed)
	c.bool(&r.IsEverySeries)
}

// IsFinished says whether the run has come to a verdict on its period.
func (r *VerifyRun) IsFinished() bool {
	return r.Result == VerifyComplete || r.Result == VerifyFindings
}

func (r *VerifyRun) reachesBackTo(t int64) bool {
	return r.Period.From <= max(t, r.Period.To-VerifyReach.Milliseconds())
}

// Verification is what the runs of verify have shown of a destination. Zero values mean none.
type Verification struct {
	Last VerifyRun
	// CheckedTo is where the next scheduled run begins, and CheckedAt when a run last got further. Until one has, CheckedAt is
	// the time of the first run.
	CheckedTo, CheckedAt int64

	// Proven is the newest period that complete runs cover without a break. Each has compared at least ProvenGroups groups.
	Proven        Period
	ProvenGroups  uint64
	IsEverySeries bool

	Findings   Period // encloses those that still count
	FoundAt    int64
	IsRefilled bool // a refill has sent to Findings since
}

func (v *Verification) encodeOrDecode(c *codec) {
	v.Last.encodeOrDecode(c)
	c.ints(&v.CheckedTo, &v.CheckedAt, &v.Proven.From, &v.Proven.To, &v.Findings.From, &v.Findings.To, &v.FoundAt)
	c.uints(&v.ProvenGroups)
	c.bool(&v.IsEverySeries)
	c.bool(&v.IsRefilled)
}

func (r *VerifyRun) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level7 {
		return needsLevel("the result of verify", Level7)
	}
	if s.destinations[r.Destination] == nil {
		return fmt.Errorf("result of verify: %w", s.unknownDestination(r.Destination))
	}
	v := s.verifications[r.Destination]
	if v.Last.Time > r.Time+FutureMax.Milliseconds() { // a clock was ahead, and its times would outrank all later runs
		v = Verification{}
	}
	v.add(r)
	if s.verifications == nil {
		s.verifications = map[string]Verification{}
	}
	s.verifications[r.Destination] = v
	return nil
}

func (v *Verification) add(r *VerifyRun) {
	v.Last = *r
	v.CheckedAt = cmp.Or(v.CheckedAt, r.Time)
	if r.Result == VerifyFindings {
		v.disprove(r.Findings)
	}
	if r.IsNarrowed || !r.IsFinished() {
		return
	}
	if r.Period.To > v.CheckedTo && (v.CheckedTo == 0 || r.reachesBackTo(v.CheckedTo)) {
		v.CheckedTo = r.Period.To
		v.CheckedAt = r.Time
	}
	v.updateFindings(r)
	if r.Result == VerifyComplete {
		v.prove(r)
	}
}

// disprove ends the proven period before findings. Also a narrowed run may find what a selection of series has missed.
func (v *Verification) disprove(findings Period) {
	if findings.To <= v.Proven.From {
		return
	}
	v.Proven.To = min(v.Proven.To, findings.From)
	if v.Proven.To <= v.Proven.From {
		v.Proven = Period{}
	}
}

func (v *Verification) prove(r *VerifyRun) {
	switch {
	case r.Period.To <= v.Proven.To:
	case v.Proven.From < r.Period.From && r.Period.From <= v.Proven.To:
		v.Proven.To = r.Period.To
		v.ProvenGroups = min(v.ProvenGroups, r.Groups)
		v.IsEverySeries = v.IsEverySeries && r.IsEverySeries
	default:
		v.Proven = r.Period
		v.ProvenGroups = r.Groups
		v.IsEverySeries = r.IsEverySeries
	}
}

// updateFindings keeps findings until their period is checked again. With a run each hour, the next one would otherwise end
// the alert before anybody has seen it.
func (v *Verification) updateFindings(r *VerifyRun) {
	isCheckedAgain := r.reachesBackTo(v.Findings.From) && r.Period.To >= v.Findings.To
	if isCheckedAgain || r.Time-v.FoundAt >= findingsKeptFor.Milliseconds() {
		v.Findings = Period{}
		v.FoundAt = 0
		v.IsRefilled = false
	}
	if r.Result == VerifyFindings {
		v.Findings = Period{min(cmp.Or(v.Findings.From, r.Findings.From), r.Findings.From), max(v.Findings.To, r.Findings.To)}
		v.FoundAt = r.Time
	}
}

func (s *state) outdateFindings(destination string, refilled Period) {
	if v := s.verifications[destination]; v.FoundAt != 0 && v.Findings.touches(refilled) {
		v.IsRefilled = true
		s.verifications[destination] = v
	}
}

// Verification returns what is known of a destination. It is zero before the first run.
func (f *FSM) Verification(destination string) Verification {
	return f.Proof(destination).Verification
}
