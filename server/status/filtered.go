package status

import (
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

// allFilteredAfter is how long a destination's rules must drop every sample until the status says so.
const allFilteredAfter = 2 * time.Minute

// filterStreaks tracks, by destination, how long write_relabel_configs have been dropping every sample. Every node
// derives this from the replicated counters, so that a new leader already knows it.
type filterStreaks map[string]filterStreak

type filterStreak struct {
	filtered, passed uint64    // the counters when they were last read
	first, last      time.Time // when samples were filtered after the last one that passed; zero if none were
}

// update tracks, by destination, for how long write_relabel_configs have been dropping every sample. It returns these
// streaks after the replicated counters were read again. filtered counts the samples that the rules have dropped, and
// passed those that have left the backlog in any other way. A streak grows while only filtered rises, and ends when
// passed changes.
func (known filterStreaks) update(destinations []fsm.Destination, now time.Time) filterStreaks {
	next := make(filterStreaks, len(destinations))
	for i := range destinations {
		d := &destinations[i]
		streak := filterStreak{filtered: d.Dropped[egress.DroppedRelabel]}
		streak.passed = d.Accepted - d.Backlog.Samples - streak.filtered
		if before, isKnown := known[d.Name]; isKnown && before.passed == streak.passed {
			streak.first, streak.last = before.first, before.last
			if streak.filtered > before.filtered {
				streak.last = now
			}
			if streak.first.IsZero() {
				streak.first = streak.last
			}
		}
		next[d.Name] = streak
	}
	return next
}

// since returns the time from which a destination's write_relabel_configs have dropped every sample. It returns the
// zero time if they have done so for less than allFilteredAfter.
func (s filterStreak) since() time.Time {
	if s.last.Sub(s.first) < allFilteredAfter {
		return time.Time{}
	}
	return s.first.UTC()
}
