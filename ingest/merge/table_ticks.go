package merge

import (
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/periodic"
)

// A group's upkeep runs at the first tick after something has used its table, and when its horizon moves. It runs at
// every tick unless the group is a healthy pair for which nothing is due. groupTable.dueAt has the next time, counted
// from tables.began.

const (
	upkeepInterval = 500 * time.Millisecond
	// idleMax limits the time between two runs, so that the status and the table's settings stay up to date.
	idleMax = 5 * time.Second
	// isRunning is the value of groupTable.dueAt while the upkeep runs.
	isRunning = math.MaxInt64
)

// touch makes the group's upkeep run at the next tick.
func (g *groupTable) touch() { g.dueAt.Store(0) }

// runTicks starts the upkeep of the groups that are due, until ctx is done.
func (f *tables) runTicks(ctx context.Context) {
	for jumps := 0; sleep(ctx, periodic.Until(upkeepInterval)); {
		before := jumps
		jumps = f.deps.Tracker.Jumps()
		now := int64(time.Since(f.began))
		f.mu.Lock()
		for _, g := range f.groups {
			if g.dueAt.Load() <= now || g.isBroken.Load() || jumps != before {
				signal(g.tick)
			}
		}
		f.mu.Unlock()
	}
}

// idleTime returns for how long the upkeep has nothing to do, unless the table is used. The caller holds the group's
// lock, and has just compared the sources.
func (u *upkeep) idleTime() time.Duration {
	g := u.g
	isRecorded := !u.hasReplicas || u.deps.State.HasHadReplicas(g.id)
	if !u.isHealthy || !isRecorded || !u.wasReady || u.hasUnread || g.fills.IsSuspended() {
		return 0
	}
	now, patience := u.deps.Now(), u.patience(g.id) // read before the horizon, so that no move is missed in between
	horizon, _ := u.horizon()
	if horizon.Usual != u.comparedUpTo || g.table.HasWork(horizon) {
		return 0
	}
	idle := min(idleMax, fill.ExpireInterval-now.Sub(u.expiredAt))
	if u.deps.Tracker.IsResting(g.id) {
		idle = min(tracker.RestMax, fill.ExpireInterval-now.Sub(u.expiredAt))
	}
	for i := len(g.clocks) - 1; i >= 0 && now.Sub(g.clocks[i].at) < patience; i-- {
		idle = min(idle, patience-now.Sub(g.clocks[i].at))
	}
	return idle
}
