package late

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	tick = time.Second
	// A source pauses for pauseFactor times the duration of its last cycle, because each cycle reads the log.
	pauseFactor = 4
)

// cycle is one pass of the Writer over the requests of one source. It works on a copy of the source's list.
type cycle struct {
	*Writer
	server   *server
	source   standby.Source
	requests []*request
	gaps     []fsm.GapRecord // of its group
	hasMore  bool            // its search had no room for all requests that are ready
}

// gapsByGroup returns the gaps that late batches may close: those in which a group was silent and that have ended. It
// leaves out a destination's gaps, and sealed gaps, whose period has received samples from elsewhere.
func gapsByGroup(state State) map[fsm.GroupID][]fsm.GapRecord {
	all, _ := state.Gaps()
	byGroup := map[fsm.GroupID][]fsm.GapRecord{}
	for _, g := range all {
		isOfGroup := g.Group != nil && g.Destination == ""
		hasEnded := g.To != 0
		if isOfGroup && hasEnded && !g.Sealed {
			byGroup[*g.Group] = append(byGroup[*g.Group], g)
		}
	}
	return byGroup
}

// begin prepares a cycle and reports whether it should run. It forgets the listed requests that have left the buffer,
// records the oldest one that must stay there (neededFrom), and copies the list. The cycle should run if any request
// still needs work, and the pause after the server's last cycle is over.
func (c *cycle) begin() (isDue bool) {
	oldest, _ := c.deps.Standbys.OldestArrival(c.source)
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.server
	gone, _ := s.search(oldest)
	s.requests = slices.Delete(s.requests, 0, gone)
	s.neededFrom = math.MaxInt64
	c.gaps = c.gapsWithin(s.requests)
	first := c.firstNeeded(s.requests)
	if first < 0 {
		return false
	}
	s.neededFrom = s.requests[first].item.Arrived
	c.requests = slices.Clone(s.requests)
	return !c.deps.Now().Before(s.pausedUntil)
}

// firstNeeded returns the index of the first request that must stay in the buffer, or -1. A request stays if it may be
// an import, has samples left for late batches, or waits for a gap. A request that is already written also stays while
// it may share scrapes with a waiting request, because those scrapes would look incomplete without it.
func (c *cycle) firstNeeded(requests []*request) int {
	waitingFrom := int64(math.MaxInt64)
	for _, q := range requests {
		for i := range c.gaps {
			if g := &c.gaps[i]; q.awaits(g) {
				waitingFrom = min(waitingFrom, max(q.samples.From, g.Reach().From))
			}
		}
	}
	return slices.IndexFunc(requests, func(q *request) bool {
		return q.isSuspect || q.hasLate.Load() || q.samples.To >= waitingFrom
	})
}

// run writes the source's late samples, unless nothing of its group may be written now. A failure is only logged,
// because the next cycle tries again. The source then pauses in proportion to the time taken, unless more requests are
// ready.
func (c *cycle) run(ctx context.Context) {
	if c.deps.Gate(c.source.Group) != nil {
		return
	}
	began := time.Now()
	err := c.storeByRole(ctx)
	if err != nil && ctx.Err() == nil && c.deps.Lines.Allow() {
		c.logger().Warn("late samples of a standby are not stored yet; highlander tries again", "err", err)
	}
	if !c.hasMore { // a site that catches up can send faster than cycles with pauses could write
		c.locked(func() { c.server.pausedUntil = c.deps.Now().Add(pauseFactor * time.Since(began)) })
	}
}

// storeByRole writes the source's late samples. Which rules apply depends on whether the table has classified the
// source as a replica, as unrelated, or not yet. A source without any replica has all its samples stored. Any other
// source may close gaps, and a replica also has its imports stored.
func (c *cycle) storeByRole(ctx context.Context) error {
	role := fill.Undecided
	hasNoReplica := false
	c.deps.Tables.Inspect(ctx, c.source.Group, func(t *fill.Table) { role, hasNoReplica = t.RoleOf(c.source.Name) })
	switch {
	case hasNoReplica:
		return c.storeUnrelated(ctx)
	case role == fill.Undecided: // the table may yet write an import itself
		c.giveUpBacklogIfCrowded()
		return c.closeGap(ctx)
	}
	for _, q := range c.requests {
		q.hasLate.Store(false) // its replica may have stood in for these
		q.isSuspect = q.isSuspect && role != fill.Unrelated
	}
	return errors.Join(c.storeImports(ctx), c.closeGap(ctx))
}

func (c *cycle) logger() *slog.Logger {
	return c.deps.Logger.With("tenant", c.source.Group.Tenant, "group", c.source.Group.Name, "source", c.source.Name)
}

// readLog calls use for each recent batch of the group for which wants returns true. It skips the log's copies of
// postponed samples, which are not sent to any destination.
func (c *cycle) readLog(ctx context.Context, wants func(*logscan.Entry) bool, use func(Body)) error {
	job := &logscan.Job{
		Group: c.source.Group, From: c.deps.State.RecentStart(fsm.MarginMax), Labels: c.deps.Options().Labels,
		Begin: func(*logscan.Entry) {},
		Wants: func(e *logscan.Entry) bool { return e.Flags&fsm.FlagPostponed == 0 && wants(e) },
		Use: func(d *logscan.Decoded) {
			if d.Err == nil { // otherwise no destination gets the batch either
				use(Body{Request: d.Scan, Hashes: d.Hashes})
			}
		},
	}
	c.deps.Recent.Add(job)
	return c.deps.Recent.Wait(ctx, job)
}

// readBuffered decodes a buffered request and calls use with it. If the request has left the buffer or cannot be
// decoded, it returns nil without calling use. The exception is decode.ErrOverloaded, which it returns, so that a later
// cycle tries again.
func (c *cycle) readBuffered(q *request, use func(*decode.Request, Body) error) error {
	return c.deps.Unlogged.Read(c.source, q.item, func(rq *decode.Request) error {
		return use(rq, Body{Request: &rq.Scan.Request, Hashes: rq.Hashes()})
	})
}
