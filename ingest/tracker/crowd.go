package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// All unnamed senders end up in one group, however many there are. Once the group is full, further senders are not
// tracked, and their samples are accepted without deduplication. So the tracker's memory stays bounded, and no sender
// is rejected.

// crowdMemory is how long a source in a full group must be silent before an unnamed sender may replace it. Otherwise
// agents that send once a minute would evict each other.
const crowdMemory = 10 * time.Minute

// isCrowdedOut reports whether r is from a new sender without a name whose group is full, and if so records that for
// Crowded. Such a sender is not tracked, and its samples are accepted without deduplication. The current source is
// never crowded out, and neither is a sender that can replace a long-silent source. The caller holds mu.
func (t *Tracker) isCrowdedOut(r Request) bool {
	g := t.groups[r.Group]
	if !r.Unnamed || g == nil || g.sources[r.Source] != nil || len(g.sources) < t.deps.Options().MaxSources {
		return false
	}
	if current, _, _ := t.deps.State.Current(r.Group); current == r.Source {
		return false
	}
	now := t.deps.Now()
	for _, s := range g.sources {
		if now.Sub(s.lastHeard()) >= crowdMemory {
			return false
		}
	}
	g.crowdedAt = now
	return true
}

// Crowded lists the groups that were too full for an unnamed sender within the last crowdMemory.
func (t *Tracker) Crowded() (list []fsm.GroupID) {
	t.forEachGroup(func(g *group) {
		if !g.crowdedAt.IsZero() && t.deps.Now().Sub(g.crowdedAt) < crowdMemory {
			list = append(list, g.id)
		}
	})
	return list
}
