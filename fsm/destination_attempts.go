package fsm

import (
	"fmt"
	"slices"
)

// DestinationAttempts is GapAttempts for one destination. As a command it replaces the last one of that gap and
// destination. It may be applied twice, and needs Level9.
type DestinationAttempts struct {
	Destination string `json:"destination"`
	GapAttempts
}

func (a *DestinationAttempts) encodeOrDecode(c *codec) {
	c.names(&a.Destination)
	a.GapAttempts.encodeOrDecode(c)
}

// applyTo stores how the automatic refill of a gap at a destination is going, so that the next leader can continue it.
// It replaces the previous record of that pair, and drops the records of gaps that are no longer listed, which keeps
// the list bounded.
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

// DestinationAttempts returns the progress of the automatic refills at one destination, by the ID of their gap. Records
// from before feature level 9 name no destination; GapAttempts returns those.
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
