package merge

import (
	"context"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/internal/periodic"
)

// The copies of a group's postponed samples hold the log. The group's upkeep moves that hold on as the samples are
// settled, and settles them early if the hold reaches a limit. watchHolds ends a hold that no upkeep ends.

const (
	// Where targets flap or pods are replaced, samples are postponed all the time. So a hold within its limits is
	// moved only once per settleInterval, or once it covers settleBytes, which is less than the margin of a witness.
	settleInterval = 5 * time.Minute
	settleBytes    = 32 << 20

	// costlyHoldPatience is how long a costly hold lasts if the group's table fails. Writes may be rejected meanwhile.
	costlyHoldPatience = 10 * time.Second
	// holdPatienceMax is how long any hold can stay at one of its limits.
	holdPatienceMax = 15 * time.Minute
)

// releaseCopies is one step of moving the group's hold. Samples whose copies are below its limit are settled first,
// without further evidence, and even if writes are rejected: they were accepted long ago. It reports whether more of
// these remain. The caller holds the group's lock.
func (u *upkeep) releaseCopies(ctx context.Context) (again bool) {
	g := u.g
	hold := u.deps.State.CopyHold(g.id)
	isDue := hold.IsAtLimit() || hold.Bytes >= settleBytes || time.Since(u.settledAt) >= settleInterval
	if hold.From == 0 || !isDue {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, commit.Timeout)
	defer cancel()
	if list := g.table.SettleBefore(hold.Limit); len(list) > 0 {
		if g.writeFills(ctx, list, 0) != nil {
			g.isBroken.Store(true)
			return false
		}
		return true
	}
	oldest := g.table.OldestCopy()
	if oldest != 0 && oldest <= hold.From {
		return false
	}
	// A request in flight may have the replacement of a sample, and may still fail. The lock keeps new requests out.
	for g.unconfirmed.Load() > 0 {
		if periodic.Sleep(ctx, confirmStep) != nil {
			return false
		}
	}
	if !g.isBroken.Load() {
		commit.Propose(u.deps.Log, &fsm.Settled{Group: g.id, Epoch: g.epoch, Before: oldest}) // a failure only prolongs the hold
		u.settledAt = time.Now()
	}
	return false
}

// stuckHold is a hold that is at one of its limits, and has not moved since it was first seen there.
type stuckHold struct {
	from     uint64
	since    time.Time
	failures uint64 // groupTable.failures at that time
}

// mustEnd reports whether the hold must end although its samples are not settled. A table that is merely slow to build
// gets the longer time.
func (s stuckHold) mustEnd(hold fsm.CopyHold, failures uint64) bool {
	waited := time.Since(s.since)
	return waited >= holdPatienceMax || hold.IsCostly && failures > s.failures && waited >= costlyHoldPatience
}

// watchHolds wakes the upkeep of the groups whose holds are at a limit, and abandons the holds that stay there. It
// takes and returns those holds, and needs no table and no group's lock.
func (f *tables) watchHolds(ctx context.Context, before map[fsm.GroupID]stuckHold) map[fsm.GroupID]stuckHold {
	holds := make(map[fsm.GroupID]stuckHold)
	for _, id := range f.deps.State.PostponingGroups() {
		g, hold := f.find(id), f.deps.State.CopyHold(id)
		if g == nil || !hold.IsAtLimit() {
			continue
		}
		signal(g.tick)
		stuck := before[id]
		if stuck.from != hold.From {
			stuck = stuckHold{from: hold.From, since: time.Now(), failures: g.failures.Load()}
		}
		if stuck.mustEnd(hold, g.failures.Load()) {
			f.abandonHold(ctx, id)
		}
		holds[id] = stuck
	}
	return holds
}

// abandonHold releases all copies of a group. A later table still finds the samples that this leader has in memory, and
// those within the log's margin.
func (f *tables) abandonHold(ctx context.Context, id fsm.GroupID) {
	_, epoch, _ := f.deps.State.Current(id)
	if commit.Command(ctx, f.deps.Log, &fsm.Settled{Group: id, Epoch: epoch}) != nil {
		return // the next tick tries again
	}
	f.deps.Metrics.AbandonedHolds.Inc()
	f.deps.Logger.Error("cannot store postponed samples, and the log can keep them no longer; stale markers and up = 0 may be lost",
		"tenant", id.Tenant, "group", id.Name)
}

// runHoldWatch calls watchHolds at every tick of the upkeep, until ctx is done.
func (f *tables) runHoldWatch(ctx context.Context) {
	var holds map[fsm.GroupID]stuckHold
	for periodic.Sleep(ctx, periodic.Until(upkeepInterval)) == nil {
		holds = f.watchHolds(ctx, holds)
	}
}
