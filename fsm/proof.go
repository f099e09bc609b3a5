package fsm

import (
	"cmp"
	"fmt"
	"time"
)

// Proof is what the runs of verify have shown of a destination, from Level8 on. The leader works it out, and as a command
// it replaces the previous Revision. Any other revision fails with ErrInUse.
type Proof struct {
	Destination  string
	Revision     uint64
	Verification // the summary, as of this revision

	Failure string // why the last run has failed
	// The next scheduled run begins at SettledTo. That is before CheckedTo where timestamps are older than their scrapes,
	// by about Delay. A run has found samples on their way if AwaitedTo is after CheckedTo.
	SettledTo, AwaitedTo, Delay int64

	Groups   []uint64    // a hash of each group that was compared
	Compared []ProofSpan // in order
	Unmended []ProofFinding
}

// ProofSpan is a period that runs have compared without a break, each for at least so many Groups.
type ProofSpan struct {
	Period
	Groups        uint64
	IsEverySeries bool
}

// ProofFinding is a period in which the storage differs from the servers.
type ProofFinding struct {
	Period
	// Group is the group's hash, which is odd, or 0 for several. From Level9 on, the lowest bit is cleared if Period encloses
	// separate findings, and so has time without one.
	Group          uint64
	FoundBy        ProofSelection
	IsAcknowledged bool
}

// ProofSelection says which series a run has checked.
type ProofSelection struct {
	Match        []string `json:"match,omitempty"`
	Ignore       []string `json:"ignore,omitempty"`
	LacksServers bool     `json:"lacks_servers,omitempty"` // some of the configured ones
	IsSample     bool     `json:"sample,omitempty"`        // some series of each metric stood for all
}

func (p *Proof) encodeOrDecode(c *codec) {
	c.names(&p.Destination, &p.Failure)
	c.uints(&p.Revision)
	p.Verification.encodeOrDecode(c)
	c.ints(&p.SettledTo, &p.AwaitedTo, &p.Delay)
	codeList(c, &p.Groups, codeCount)
	codeList(c, &p.Compared, (*ProofSpan).encodeOrDecode)
	codeList(c, &p.Unmended, (*ProofFinding).encodeOrDecode)
}

func (s *ProofSpan) encodeOrDecode(c *codec) {
	s.Period.encodeOrDecode(c)
	c.uints(&s.Groups)
	c.bool(&s.IsEverySeries)
}

func (f *ProofFinding) encodeOrDecode(c *codec) {
	f.Period.encodeOrDecode(c)
	c.uints(&f.Group)
	for _, selectors := range []*[]string{&f.FoundBy.Match, &f.FoundBy.Ignore} {
		codeList(c, selectors, func(selector *string, c *codec) { c.names(selector) })
	}
	c.bool(&f.FoundBy.LacksServers)
	c.bool(&f.FoundBy.IsSample)
	c.bool(&f.IsAcknowledged)
}

// applyTo stores the results of verify for a destination, as a compare-and-swap on Revision. The leader computes a
// proof from the previous one, so a concurrent change must not be overwritten. The proof supersedes the destination's
// record in the format of feature level 7.
func (p *Proof) applyTo(s *state, _ uint64) error {
	switch known := s.proofs[p.Destination].Revision; {
	case s.featureLevel < Level8:
		return needsLevel("a list of findings", Level8)
	case s.destinations[p.Destination] == nil:
		return fmt.Errorf("result of verify: %w", s.unknownDestination(p.Destination))
	case p.Revision != known+1:
		return fmt.Errorf("result of verify: %w: expected revision %d, got %d", ErrInUse, known+1, p.Revision)
	}
	if s.proofs == nil {
		s.proofs = map[string]Proof{}
	}
	s.proofs[p.Destination] = *p
	delete(s.verifications, p.Destination)
	return nil
}

// Proof returns what the runs of verify have shown about a destination. Until the first Proof command, Revision is 0
// and only Verification has results, from runs at feature level 7. The caller must not change the lists.
func (f *FSM) Proof(destination string) Proof {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if p, isKnown := f.state.proofs[destination]; isKnown {
		return p
	}
	return Proof{Destination: destination, Verification: f.state.verifications[destination]}
}

// The results of a VerifyRun.
const (
	VerifyComplete = "complete"
	VerifyFindings = "findings"
	VerifyWaiting  = "waiting" // all missing samples are still being delivered
	VerifyFailed   = "failed"
)

const (
	// VerifyReach is how far back a run must reach to count as covering all earlier time. Servers keep little more than
	// that.
	VerifyReach = 7 * 24 * time.Hour
	// findingsKeptFor is how long findings stay open although runs of other periods are complete. It is shorter than
	// the time until the next nightly run.
	findingsKeptFor = 20 * time.Hour
)

// VerifyRun is the result of one run of `highlander verify`. Applying it twice is harmless, and it needs Level7. From
// Level8 on the leader writes a Proof instead, so the rules in this file never change.
type VerifyRun struct {
	Destination string `json:"destination"`
	Result      string `json:"result"`
	Period      Period `json:"period"`
	Findings    Period `json:"findings"` // spans all findings
	Groups      uint64 `json:"groups"`   // how many were compared
	// IsNarrowed is true if flags excluded series or servers. Such a run says nothing about the excluded data.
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

// IsFinished reports whether the run reached a verdict on its period, with or without findings.
func (r *VerifyRun) IsFinished() bool {
	return r.Result == VerifyComplete || r.Result == VerifyFindings
}

// reachesBackTo reports whether the period that this verify run has compared begins at or before t. A period as long as
// VerifyReach counts as reaching any t, because the Prometheus servers keep hardly any older samples.
func (r *VerifyRun) reachesBackTo(t int64) bool {
	return r.Period.From <= max(t, r.Period.To-VerifyReach.Milliseconds())
}

// Verification accumulates the results of verify for one destination. A zero field means that there is no such result
// yet.
type Verification struct {
	Last VerifyRun
	// CheckedTo is where the next scheduled run begins. CheckedAt is when a run last advanced CheckedTo, or the time of
	// the first run if none has.
	CheckedTo, CheckedAt int64

	// Proven is the newest period that complete runs cover without a break. Each of these runs compared at least
	// ProvenGroups groups.
	Proven        Period
	ProvenGroups  uint64
	IsEverySeries bool

	Findings   Period // spans the findings that are still open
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

// applyTo adds the result of a verify run to the destination's record. Only clusters at feature level 7 write this
// command; later levels write a Proof.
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

// add records a run of verify, which compares a storage with the Prometheus servers. Any differences (findings) shorten
// the verified period. The rest needs a run that has finished, and that no flag has narrowed to some series or servers.
// Such a run opens or resolves findings and, if it has none, extends the verified period. It also advances CheckedTo,
// where the next scheduled run begins, unless that would skip unchecked time. CheckedAt is when CheckedTo last moved,
// or else the time of the first run.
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

// disprove shortens the verified period, Proven, so that it ends before the period in which a run has found
// differences. Runs that flags have narrowed to some series count too: they may find a hole that an earlier run missed
// because it compared only a selection of series.
func (v *Verification) disprove(findings Period) {
	if findings.To <= v.Proven.From {
		return
	}
	v.Proven.To = min(v.Proven.To, findings.From)
	if v.Proven.To <= v.Proven.From {
		v.Proven = Period{}
	}
}

// prove updates Proven, the period in which the storage is known to be complete, after a verify run that found nothing
// missing. A run that begins inside the period and ends later extends it; the result then claims only the groups and
// series that both have compared. Any other run that ends later replaces the period.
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

// updateFindings records the findings of r: the period in which it saw the storage differ from the Prometheus servers.
// v.Findings encloses all open findings. Earlier ones stay open until their period is checked again or findingsKeptFor
// has passed. Otherwise, with hourly runs, the next run would resolve the alert before anybody saw it.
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

// outdateFindings notes that a refill has sent samples for a period in which verify has open findings. They may be
// resolved now, so the next scheduled run checks them again. It affects only records in the format of feature level 7.
func (s *state) outdateFindings(destination string, refilled Period) {
	if v := s.verifications[destination]; v.FoundAt != 0 && v.Findings.touches(refilled) {
		v.IsRefilled = true
		s.verifications[destination] = v
	}
}

// Verification returns the results of verify for a destination, or the zero value before the first run.
func (f *FSM) Verification(destination string) Verification {
	return f.Proof(destination).Verification
}
