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

// storeImports writes the suspected imports that have no series in the log. It handles as many as fit into one search.
// The series that the log does have are remembered, so that later requests with them are not suspected again.
func (c *cycle) storeImports(ctx context.Context) error {
	suspects, search, err := c.searchSuspects(ctx)
	if err != nil || len(suspects) == 0 {
		return err
	}
	c.locked(func() { c.server.imports.AddKnown(search.Found()) })
	var imports []*request
	for _, q := range suspects {
		isImport := false
		err := c.readBuffered(q, func(_ *decode.Request, body Body) error {
			isImport = search.IsImport(body)
			return nil
		})
		if err != nil {
			return err
		}
		q.isSuspect = isImport
		if isImport {
			imports = append(imports, q)
		}
	}
	return c.storeUnlogged(ctx, imports, logscan.All, "old samples of new series")
}

// searchSuspects returns the next suspected imports, and the result of searching the log for their series. It clears
// the suspicion of requests that have turned out to be a backlog of scrapes, and passes over those that still may.
func (c *cycle) searchSuspects(ctx context.Context) (suspects []*request, search *Search, err error) {
	search = new(Search)
	hasRoom := true
	for _, q := range c.requests {
		if q.isSuspect && c.isBacklogOfScrapes(q) {
			q.isSuspect = false
		}
		if !q.isSuspect || !hasRoom || c.mayBeBacklogOfScrapes(q) {
			continue
		}
		err := c.readBuffered(q, func(_ *decode.Request, body Body) error {
			hasRoom = search.Add(body)
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		suspects = append(suspects, q)
	}
	if len(suspects) == 0 {
		return nil, nil, nil
	}
	return suspects, search, c.readLog(ctx, func(*logscan.Entry) bool { return true }, search.AddLogged)
}

// storeUnrelated handles a sender that has no replica: it writes the samples that the table has left for late batches.
// The table's fills and these batches together store everything that the sender sends, so the rules for imports and
// gaps are skipped: each request is marked as not a suspect, and as examined for all gaps.
func (c *cycle) storeUnrelated(ctx context.Context) error {
	var left []*request
	for _, q := range c.requests {
		q.isSuspect = false
		for i := range c.gaps {
			q.lastGap = max(q.lastGap, c.gaps[i].ID)
		}
		if q.hasLate.Load() {
			left = append(left, q)
		}
	}
	filter := func(rq *decode.Request) (before []int64, isSettled bool) {
		body := c.bodyOf(rq)
		c.deps.Tables.Inspect(ctx, c.source.Group, func(t *fill.Table) { before, isSettled = t.LateBefore(body, c.source.Name) })
		return before, isSettled
	}
	return c.storeUnlogged(ctx, left, filter, "samples that arrived after newer ones of their series")
}

// vmagent sends new samples before its backlog. If pods or labels have changed in the meantime, the log has none of the
// backlog's series, and the backlog looks like an import. The difference is that a backlog of scrapes includes `up`. A
// large target fills whole requests, so its `up` may arrive up to upBefore earlier or upAfter later.
const (
	upBefore = time.Minute
	upAfter  = 20 * time.Second
)

// mayRepeatReplica reports whether another source may have delivered the samples of an old request. That is possible if
// the request has series that look scraped, its source has a name, and its group has had replicas.
func (c *cycle) mayRepeatReplica(q *request) bool {
	return q.hasTargets && !fill.IsUnnamed(c.source.Name) && c.deps.State.HasHadReplicas(c.source.Group)
}

// isBacklogOfScrapes reports whether a request that looks like an import arrived together with old samples of `up`, and
// another source may already have delivered its samples. Such a request is not stored as an import, and neither are
// those that only continue its series.
func (c *cycle) isBacklogOfScrapes(q *request) (is bool) {
	c.locked(func() { is = c.server.oldScrapesAt >= q.suspectedAt-upBefore.Microseconds() })
	return is && c.mayRepeatReplica(q)
}

// mayBeBacklogOfScrapes reports whether isBacklogOfScrapes may still become true. The request must then wait, because
// the old `up` samples may be in a later request.
func (c *cycle) mayBeBacklogOfScrapes(q *request) bool {
	return c.ageOf(q.item) < upAfter && c.mayRepeatReplica(q)
}

// giveUpBacklogIfCrowded is for a source that is not yet known to be a replica or unrelated. If the buffer is half
// full, it lets the source's old backlog leave the buffer. The source can be classified only after it has caught up,
// which a full buffer would prevent.
func (c *cycle) giveUpBacklogIfCrowded() {
	if !c.deps.Standbys.IsHalfFull() {
		return
	}
	for _, q := range c.requests {
		if q.item.Tally.Has(standby.OldBacklog) {
			q.hasLate.Store(false)
			q.isSuspect = false
		}
	}
}
