package fsm

import "fmt"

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
