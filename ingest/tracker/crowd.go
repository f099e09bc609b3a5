package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Senders without names all land in one group, however many there are. Those that find it full are not compared with
// anything: their samples are accepted as they come. So the tracker's memory stays bounded, and nobody is rejected.

// crowdMemory is how long a source of a full group must be silent until a sender without a name takes its place.
// Otherwise agents that send once a minute would push each other out.
const crowdMemory = 10 * time.Minute

// isCrowdedOut says whether a sender without a name gets no place in its group. The caller holds mu.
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

// Crowded lists the groups that have lately had no place for a sender without a name.
func (t *Tracker) Crowded() (list []fsm.GroupID) {
	t.forEachGroup(func(g *group) {
		if !g.crowdedAt.IsZero() && t.deps.Now().Sub(g.crowdedAt) < crowdMemory {
			list = append(list, g.id)
		}
	})
	return list
}
