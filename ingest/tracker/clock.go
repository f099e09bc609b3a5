package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// The leader's clock decides which sample times are believed. But this clock may be wrong, and somebody may set it while the node leads. So
// the tracker has two clocks of its own. Each begins at a known time, and adds the time that has passed since then:
//
//	ArrivalTime   the arrival time of standbys' requests. It begins at the node's time, or at the latest arrival at an earlier leader if
//	              that is later.
//	presentTime   the present time, as the samples of a group show it. It begins at the group's newest accepted sample, and is used only
//	              if the node's clock is behind.

// ArrivalTime returns the arrival time for a standby's request that arrives now.
func (t *Tracker) ArrivalTime() time.Time { return t.firstArrival.Add(t.deps.Now().Sub(t.since)) }

// progress is the newest accepted sample time of a group, and when the group reached it.
type progress struct{ newest, at time.Time }

// presentTime returns the time with which the sample times of a group are compared. Usually that is the time of the node's clock. If this
// clock is behind the group's samples by more than half of fsm.FutureMax, the samples decide. Otherwise a node whose clock was set back
// would believe no sample.
//
// Only a sample that the node's clock confirms moves the group's time on. Otherwise each sample that is a little ahead would allow the next
// sample to be further ahead. The caller holds mu.
func (g *group) presentTime() time.Time {
	now, tolerance := g.deps.Now(), fsm.FutureMax/2
	newestAccepted := g.deps.State.NewestAccepted(g.id)
	if newestAccepted == 0 {
		return now
	}
	expected, newest := g.progress.newest.Add(now.Sub(g.progress.at)), time.UnixMilli(newestAccepted)
	if g.progress.at.IsZero() || newest.After(expected) && !newest.After(now.Add(tolerance)) {
		g.progress, expected = progress{newest, now}, newest
	}
	if expected.Sub(now) > tolerance {
		return expected
	}
	return now
}

// BatchTime returns the time for the next batch of a group (fsm.Batch.Time).
func (t *Tracker) BatchTime(id fsm.GroupID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		return g.presentTime()
	}
	return t.deps.Now()
}

// newestTime returns how new the samples of a request are, by the same rule as the replicated state. The caller holds mu.
func (g *group) newestTime(c wire.Counts) (ms int64, isBelieved bool) {
	return c.BelievedTime(g.presentTime().Add(fsm.FutureMax).UnixMilli())
}

// clockErrorMax is the largest error that a clock is believed to have. A sample time that is further ahead does not come from a clock. It
// may be in microseconds, for example.
const clockErrorMax = 24 * time.Hour

// isImpossibleTime says whether a sample time cannot come from a clock, because it is more than clockErrorMax ahead. The caller holds mu.
func (g *group) isImpossibleTime(ms int64) bool {
	return ms > g.presentTime().Add(clockErrorMax).UnixMilli()
}
