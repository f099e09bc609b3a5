package latebatch

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/standby"
)

const (
	tick = time.Second
	// A source pauses for pauseFactor times the duration of its last round, because each round reads the log.
	pauseFactor = 4
)

// round is one pass of the Writer over the requests of one source. It works on a copy of the source's list.
type round struct {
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

// begin prepares a round and reports whether it should run. It forgets the listed requests that have left the buffer,
// records the oldest one that must stay there (neededFrom), and copies the list. The round should run if any request
// still needs work, and the pause after the server's last round is over.
func (r *round) begin() (isDue bool) {
	oldest, _ := r.deps.Standbys.OldestArrival(r.source)
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.server
	gone, _ := s.search(oldest)
	s.requests = slices.Delete(s.requests, 0, gone)
	s.neededFrom = math.MaxInt64
	r.gaps = r.gapsWithin(s.requests)
	first := r.firstNeeded(s.requests)
	if first < 0 {
		return false
	}
	s.neededFrom = s.requests[first].item.Arrived
	r.requests = slices.Clone(s.requests)
	return !r.deps.Now().Before(s.pausedUntil)
}

// firstNeeded returns the index of the first request that must stay in the buffer, or -1. A request stays if it may be
// an import, has samples left for late batches, or waits for a gap. A request that is already written also stays while
// it may share scrapes with a waiting request, because those scrapes would look incomplete without it.
func (r *round) firstNeeded(requests []*request) int {
	waitingFrom := int64(math.MaxInt64)
	for _, q := range requests {
		for i := range r.gaps {
			if g := &r.gaps[i]; q.awaits(g) {
				waitingFrom = min(waitingFrom, max(q.samples.From, g.Reach().From))
			}
		}
	}
	return slices.IndexFunc(requests, func(q *request) bool {
		return q.isSuspect || q.hasLate.Load() || q.samples.To >= waitingFrom
	})
}

// run writes the source's late samples, unless nothing of its group may be written now. A failure is only logged,
// because the next round tries again. The source then pauses in proportion to the time taken, unless more requests are
// ready.
func (r *round) run(ctx context.Context) {
	if r.deps.Gate(r.source.Group) != nil {
		return
	}
	began := time.Now()
	err := r.storeByRole(ctx)
	if err != nil && ctx.Err() == nil && r.deps.Lines.Allow() {
		r.logger().Warn("late samples of a standby are not stored yet; highlander tries again", "err", err)
	}
	if !r.hasMore { // a site that catches up can send faster than rounds with pauses could write
		r.locked(func() { r.server.pausedUntil = r.deps.Now().Add(pauseFactor * time.Since(began)) })
	}
}

// storeByRole writes the source's late samples. Which rules apply depends on whether the table has classified the
// source as a replica, as unrelated, or not yet. A source without any replica has all its samples stored. Any other
// source may close gaps, and a replica also has its imports stored.
func (r *round) storeByRole(ctx context.Context) error {
	role := fill.Undecided
	hasNoReplica := false
	r.deps.Tables.Inspect(ctx, r.source.Group, func(t *fill.Table) { role, hasNoReplica = t.RoleOf(r.source.Name) })
	switch {
	case hasNoReplica:
		return r.storeUnrelated(ctx)
	case role == fill.Undecided: // the table may yet write an import itself
		r.giveUpBacklogIfCrowded()
		return r.closeGap(ctx)
	}
	for _, q := range r.requests {
		q.hasLate.Store(false) // its replica may have stood in for these
		q.isSuspect = q.isSuspect && role != fill.Unrelated
	}
	return errors.Join(r.storeImports(ctx), r.closeGap(ctx))
}

func (r *round) logger() *slog.Logger {
	return r.deps.Logger.With("tenant", r.source.Group.Tenant, "group", r.source.Group.Name, "source", r.source.Name)
}

// readLog calls use for each recent batch of the group for which wants returns true. It skips the log's copies of
// postponed samples, which are not sent to any destination.
func (r *round) readLog(ctx context.Context, wants func(*recent.Entry) bool, use func(late.Body)) error {
	job := &recent.Job{
		Group: r.source.Group, From: r.deps.State.RecentStart(fsm.MarginMax), Labels: r.deps.Options().Labels,
		Begin: func(*recent.Entry) {},
		Wants: func(e *recent.Entry) bool { return e.Flags&fsm.FlagPostponed == 0 && wants(e) },
		Use: func(d *recent.Decoded) {
			if d.Err == nil { // otherwise no destination gets the batch either
				use(late.Body{Request: d.Scan, Hashes: d.Hashes})
			}
		},
	}
	r.deps.Recent.Add(job)
	return r.deps.Recent.Wait(ctx, job)
}

// readBuffered decodes a buffered request and calls use with it. If the request has left the buffer or cannot be
// decoded, it returns nil without calling use. The exception is decode.ErrOverloaded, which it returns, so that a later
// round tries again.
func (r *round) readBuffered(q *request, use func(*decode.Request, late.Body) error) error {
	return r.deps.Unlogged.Read(r.source, q.item, func(rq *decode.Request) error {
		return use(rq, late.Body{Request: &rq.Scan.Request, Hashes: rq.Hashes()})
	})
}
