package ingest

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	patienceMax = time.Minute
	delayMax    = 10 * time.Second
	// filledLinger is how long a table with fills outlives the last standby. A stuck shard of the current source may
	// still send the samples for which the fills stand.
	filledLinger = 15 * time.Minute
)

// clockReading is the newest sample time of the current source at some moment.
type clockReading struct {
	at    time.Time
	clock int64
}

// patience is how long the current source may take to send a sample, until the sample counts as missing. It is 10 s by
// default: twice the time for which Prometheus lets a request fill.
func (f *fills) patience(id fsm.GroupID) time.Duration {
	return min(f.l.tracker.SilenceTimeout(id)*2/3, patienceMax)
}

// delay is how long a source usually takes at most to send a sample: 5 s by default.
func (f *fills) delay(id fsm.GroupID) time.Duration { return min(f.patience(id)/2, delayMax) }

func (f *fills) configure(id fsm.GroupID, t *fill.Table) {
	t.Guard, t.Delay = f.l.options.Load().ClockSkewGuard, f.delay(id)
}

// upkeep is the background work for one group.
type upkeep struct {
	*fills
	g            *groupFills
	wasReady     bool
	expiredAt    time.Time
	differsSince time.Time
	sharesFew    bool
	hadUpAt      time.Time // when the group last had the metric `up`, or no use for it
}

// runUpkeep keeps the table of a group up to date, until ctx ends or the group no longer needs it.
func (f *fills) runUpkeep(ctx context.Context, g *groupFills) {
	u := upkeep{fills: f, g: g, expiredAt: f.l.now(), hadUpAt: f.l.now()}
	ticks := time.NewTicker(tickInterval)
	defer ticks.Stop()
	for n := 0; ; n++ {
		// Each step locks the group anew, so that live requests come in between.
		u.readStandbys(ctx)
		u.repeat(ctx, func() bool { return u.releaseDue(ctx) })
		isClosed := false
		u.repeat(ctx, func() bool {
			u.tidy()
			if n%ticksToCompare == 0 {
				u.compare(n%ticksToCountShared == 0)
			}
			isClosed = u.closeIfUnneeded()
			return false
		})
		if isClosed {
			return
		}
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return
		}
	}
}

// stepsMax bounds the repeats of one step, so that a standby that catches up does not keep the other steps from running.
const stepsMax = 2000

// repeat calls step with the group locked, for as long as it returns true.
func (u *upkeep) repeat(ctx context.Context, step func() (again bool)) {
	for n, again := 0, true; again && n < stepsMax && ctx.Err() == nil && u.acquireTable(ctx, u.g) == nil; n++ {
		again = step()
		u.g.release()
	}
}

// horizon returns the sample time up to which the current source has sent all that it has. Its shards send at different
// moments, so that is its clock less the patience, and no later than the clock was that long ago: a source that catches
// up moves its clock on with the first shard.
func (u *upkeep) horizon() (h fill.Horizon, ok bool) {
	g, now, patience := u.g, u.l.now(), u.patience(u.g.id)
	clock, ok := g.table.Clock()
	if !ok {
		return h, false
	}
	if last := len(g.clocks) - 1; last < 0 || g.clocks[last].clock != clock {
		g.clocks = append(g.clocks, clockReading{now, clock})
	}
	for len(g.clocks) > 1 && now.Sub(g.clocks[1].at) >= patienceMax+fill.RetryTime { // the patience may grow
		g.clocks = g.clocks[1:]
	}
	before := func(wait time.Duration) (int64, bool) {
		for _, then := range slices.Backward(g.clocks) {
			if now.Sub(then.at) >= wait {
				return min(then.clock, clock-wait.Milliseconds()), true
			}
		}
		return 0, false
	}
	h.Retried, _ = before(patience + fill.RetryTime)
	h.Usual, ok = before(patience)
	return h, ok
}

// releaseDue writes fills for which the current source is overdue.
func (u *upkeep) releaseDue(ctx context.Context) (again bool) {
	g := u.g
	horizon, ok := u.horizon()
	if !ok || !u.wasReady || u.l.gate() != nil || u.l.groupGate(g.id) != nil {
		return false
	}
	list, isDone := g.table.Release(horizon)
	if len(list) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := u.write(ctx, g, list, 0); err != nil {
		g.isBroken.Store(true)
		if u.l.lines.Allow() {
			u.l.log.Debug("fills are tried again", "tenant", g.id.Tenant, "group", g.id.Name, "err", err)
		}
		return false
	}
	return !isDone
}

// tidy frees what the table no longer needs, and notes which buffered requests it still does.
func (u *upkeep) tidy() {
	g, now := u.g, u.l.now()
	u.configure(g.id, g.table)
	if u.l.tracker.Clock(g.id).Jumps != g.clockJumps {
		g.isBroken.Store(true) // the table has believed other samples
	}
	if now.Sub(u.expiredAt) >= fill.ExpireInterval {
		u.expiredAt = now
		g.table.Expire()
		if !g.table.HasRoomForSources() {
			g.isBroken.Store(true) // a new table knows only the sources of the last minutes
		}
	}
	keepFrom := int64(math.MaxInt64)
	if u.isFilling(g.id) {
		keepFrom, _ = g.table.OldestHeld()
		for _, name := range u.standbysOf(g) {
			unread := u.l.standbys.After(standby.Source{Group: g.id, Name: name}, g.read[name].arrived)
			if unread != nil && name != g.current {
				keepFrom = min(keepFrom, unread.Arrived)
			}
		}
	} else if g.read != nil {
		g.forgetHeld()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	g.keepFrom = keepFrom
}

// closeIfUnneeded frees the table of a group that has had no standby for a while.
func (u *upkeep) closeIfUnneeded() bool {
	g, linger := u.g, u.l.options.Load().Margin
	if g.hasFilled || len(g.table.Postponed()) > 0 {
		linger = filledLinger
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if g.isClosed = u.l.now().Sub(g.neededAt) >= linger; g.isClosed {
		delete(u.groups, g.id)
		g.dropTable()
	}
	return g.isClosed
}
