package tracker

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A group without fills, or with a pin, has no table that compares its sources. The samples of a standby that is no
// replica are then discarded, as the operator has asked. This file finds such a standby, so that it can be reported: it
// never sends one of the current source's watched targets.

const (
	// overlapAfter is how long a standby has at least to show a target in common.
	overlapAfter = 2 * time.Minute
	// overlapMemory is how long after its last request a standby that is no replica is reported.
	overlapMemory = 10 * time.Minute
)

// overlapCheck is what is known about a standby's targets.
type overlapCheck struct {
	isShared bool
	since    time.Time // of the first request that had none in common
}

// NeedsOverlap says whether NoteOverlap should get the scrapes of a decoded request.
func (s *Source) NeedsOverlap() bool {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	return s.needsOverlap()
}

// needsOverlap is NeedsOverlap for a caller that holds mu.
func (s *Source) needsOverlap() bool {
	current := s.group.uncompared
	return current != nil && current != s && len(current.servers.targets) > 0 && !s.overlap.isShared && !s.neverCurrent
}

// NoteOverlap notes the scrapes in a request of a standby.
func (s *Source) NoteOverlap(scrapes []Scrape) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if !s.needsOverlap() {
		return
	}
	keepSince(&s.overlap.since, true, g.deps.Now())
	s.overlap.isShared = slices.ContainsFunc(scrapes, func(sc Scrape) bool {
		return slices.ContainsFunc(g.uncompared.servers.targets, func(t target) bool { return t.series == sc.Series })
	})
}

// DiscardedStrangers returns the standbys that are plainly no replicas, of each group that has no fills or is pinned.
func (t *Tracker) DiscardedStrangers() map[fsm.GroupID][]string {
	all := map[fsm.GroupID][]string{}
	t.forEachGroup(func(g *group) {
		now := t.deps.Now()
		for name, s := range g.sources {
			isOverdue := !s.overlap.since.IsZero() && now.Sub(s.overlap.since) >= max(overlapAfter, 2*g.round())
			if s.needsOverlap() && isOverdue && now.Sub(s.pace.last) < overlapMemory {
				all[g.id] = append(all[g.id], name)
			}
		}
		slices.Sort(all[g.id])
	})
	return all
}
