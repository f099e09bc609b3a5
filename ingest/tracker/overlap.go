package tracker

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A group that is pinned or has fills disabled has no table that compares its sources. The samples of a standby that is
// not a replica are then discarded, as configured. The code in this file detects such a standby, so that it can be
// reported: either it never sends any of the current source's watched targets, or it scrapes while the current source
// does not.

const (
	// overlapAfter is the minimum time that a standby gets to send a target that the current source also has.
	overlapAfter = 2 * time.Minute
	// withoutTargetsAfter is how long a standby must scrape while the current source sends only other series.
	withoutTargetsAfter = time.Minute
	// overlapMemory is how long an unrelated standby is reported after its last request.
	overlapMemory = 10 * time.Minute
)

// overlapCheck is what is known about a standby's targets.
type overlapCheck struct {
	with     *Source // the current source that they were compared with
	isShared bool
	since    time.Time // of the first request that had none in common
	// firstScrape and lastScrape say when requests with samples of `up` have arrived.
	firstScrape, lastScrape time.Time
}

// NeedsOverlap reports whether the caller should pass a decoded request's `up` samples to NoteOverlap, which checks
// whether a standby is really a replica. That is needed only in a group that discards all samples of standbys, because
// it is pinned or has fills disabled, and only until the standby has sent a target that the current source also has.
func (s *Source) NeedsOverlap() bool {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	return s.needsOverlap()
}

// needsOverlap reports whether s is a standby that has not yet sent a target that the current source also scrapes, and
// so may not be a replica. This check applies only in a group that is pinned to one source, or does not fill missed
// scrapes from standbys. group.uncompared is the current source of such a group, and otherwise nil. The caller holds
// mu.
func (s *Source) needsOverlap() bool {
	current := s.group.uncompared
	if current == nil || current == s || s.neverCurrent || s.group.isSpare(s.Name) {
		return false
	}
	return s.overlap.with != current || !s.overlap.isShared
}

// mayBeUnrelated reports whether it is worth decoding each request of a standby, to look for a target that the current
// source (group.uncompared) also scrapes. A standby without such a target is not a replica, and is reported. It is not
// worth it if neither source has sent a scrape: two rule evaluators would be decoded indefinitely. The caller holds mu.
func (s *Source) mayBeUnrelated() bool {
	if !s.needsOverlap() {
		return false
	}
	return len(s.group.uncompared.servers.targets) > 0 || !s.overlap.firstScrape.IsZero()
}

// isUnrelated reports whether a standby has sent no target that the current source (group.uncompared) also scrapes,
// although it has had at least two scrape intervals to do so. Such a standby is not a replica, so discarding its
// samples loses data, which the status reports. The caller holds mu.
func (s *Source) isUnrelated(now time.Time) bool {
	current := s.group.uncompared
	if !s.mayBeUnrelated() || s.overlap.with != current {
		return false
	}
	twoRounds := 2 * s.group.round()
	if len(current.servers.targets) > 0 {
		return now.Sub(s.overlap.since) >= max(overlapAfter, twoRounds)
	}
	// A rule evaluator is current, and a scraping server has joined its group. A silent current source shows no targets
	// either, so both sources must have kept sending.
	enough := s.overlap.firstScrape.Add(max(withoutTargetsAfter, twoRounds))
	return s.overlap.lastScrape.After(enough) && current.pace.last.After(enough)
}

// NoteOverlap notes the scrapes in a request of a standby. One scrape of a target that the current source also has
// (g.uncompared) ends the check for whether the standby is unrelated. The check starts over when the current source
// changes, and its timer runs only while the current source has targets.
func (s *Source) NoteOverlap(scrapes []Scrape) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if !s.needsOverlap() {
		return
	}
	now := g.deps.Now()
	if s.overlap.with != g.uncompared {
		s.overlap = overlapCheck{with: g.uncompared}
	}
	if len(g.uncompared.servers.targets) == 0 || s.overlap.since.IsZero() {
		s.overlap.since = now
	}
	if len(scrapes) > 0 {
		keepSince(&s.overlap.firstScrape, true, now)
		s.overlap.lastScrape = now
	}
	s.overlap.isShared = slices.ContainsFunc(scrapes, func(sc Scrape) bool {
		return slices.ContainsFunc(g.uncompared.servers.targets, func(t target) bool { return t.series == sc.Series })
	})
}

// DiscardedStrangers returns the standbys that clearly do not scrape the current source's targets, for each group that
// is pinned to one source or has fills disabled. Such a group stores only the current source's samples, so the samples
// of these standbys are lost.
func (t *Tracker) DiscardedStrangers() map[fsm.GroupID][]string {
	all := map[fsm.GroupID][]string{}
	t.forEachGroup(func(g *group) {
		now := t.deps.Now()
		for name, s := range g.sources {
			if s.isUnrelated(now) && now.Sub(s.pace.last) < overlapMemory {
				all[g.id] = append(all[g.id], fsm.ServerOf(name))
			}
		}
		slices.Sort(all[g.id])
	})
	return all
}
