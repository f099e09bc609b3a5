package fsm

import (
	"fmt"
	"slices"
)

// DestinationAttempts is the progress of the automatic refill of one gap at one destination. As a command it replaces
// the previous record for that gap and destination. It may be applied twice, and needs Level9.
type DestinationAttempts struct {
	Destination string `json:"destination"`
	GapAttempts
}

func (a *DestinationAttempts) encodeOrDecode(c *codec) {
	c.names(&a.Destination)
	a.GapAttempts.encodeOrDecode(c)
}

// applyTo stores the progress of an automatic refill, which copies a missing period (a gap) from the Prometheus servers
// to a destination, so that the next leader can continue it. It replaces the previous record for that gap and
// destination. It also drops the records of gaps that are no longer listed, which keeps the list bounded.
func (a *DestinationAttempts) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level9 {
		return needsLevel("an unattended refill of several destinations", Level9)
	}
	if s.destinations[a.Destination] == nil {
		return fmt.Errorf("attempts of a refill: %w", s.unknownDestination(a.Destination))
	}
	isListed := s.gaps.listedIDs()
	if !isListed[a.Gap] {
		return fmt.Errorf("%w gap %d", ErrUnknown, a.Gap)
	}
	s.destinationAttempts = slices.DeleteFunc(s.destinationAttempts, func(known DestinationAttempts) bool {
		return known.Gap == a.Gap && known.Destination == a.Destination || !isListed[known.Gap]
	})
	s.destinationAttempts = append(s.destinationAttempts, *a)
	return nil
}

// DestinationAttempts returns, by gap ID, how far the cluster has come with automatically restoring each missing period
// (gap) at one destination. It omits records from below feature level 9, which name no destination; see GapAttempts.
func (f *FSM) DestinationAttempts(destination string) map[uint64]GapAttempts {
	f.mu.RLock()
	defer f.mu.RUnlock()
	byGap := map[uint64]GapAttempts{}
	for _, a := range f.state.destinationAttempts {
		if a.Destination == destination {
			byGap[a.Gap] = a.GapAttempts
		}
	}
	return byGap
}

// GapAttempts is the progress of the automatic refill of a gap. As a command it replaces the gap's previous record. It
// may be applied twice, and needs Level7. From Level9 on, the leader writes DestinationAttempts instead.
type GapAttempts struct {
	Gap   uint64 `json:"gap"`
	Count uint64 `json:"count"` // of the attempts that have ended
	// Reason is one word for what the last run is doing, or has ended with. From Level8 on, a colon and what has
	// failed may follow.
	Reason string `json:"reason"`
	// MayResume says that a run may have sent a part of the gap, and HasSentAll that one has had all of it confirmed.
	MayResume  bool  `json:"may_resume,omitempty"`
	HasSentAll bool  `json:"has_sent_all,omitempty"`
	Time       int64 `json:"time"`
}

func (a *GapAttempts) encodeOrDecode(c *codec) {
	c.uints(&a.Gap, &a.Count)
	c.names(&a.Reason)
	c.bool(&a.MayResume)
	c.bool(&a.HasSentAll)
	c.ints(&a.Time)
}

// applyTo stores the progress of an automatic refill, which copies a missing period (a gap) from the Prometheus
// servers, so that the next leader can continue it. It replaces the gap's previous record. It also drops the records of
// gaps that are no longer listed, which keeps the list bounded.
func (a *GapAttempts) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level7 {
		return needsLevel("an unattended refill", Level7)
	}
	isListed := s.gaps.listedIDs()
	if !isListed[a.Gap] {
		return fmt.Errorf("%w gap %d", ErrUnknown, a.Gap)
	}
	s.attempts = slices.DeleteFunc(s.attempts, func(known GapAttempts) bool { return known.Gap == a.Gap || !isListed[known.Gap] })
	s.attempts = append(s.attempts, *a)
	return nil
}

// GapAttempts returns, by gap ID, how far the cluster has come with automatically restoring each missing period (gap).
// It has only records from below feature level 9; DestinationAttempts returns the later ones.
func (f *FSM) GapAttempts() map[uint64]GapAttempts {
	f.mu.RLock()
	defer f.mu.RUnlock()
	byGap := make(map[uint64]GapAttempts, len(f.state.attempts))
	for _, a := range f.state.attempts {
		byGap[a.Gap] = a
	}
	return byGap
}
