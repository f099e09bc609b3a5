package merge

import (
	"context"
	"errors"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/cutoff"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/rebuild"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	backfillsMax = 4 // largest number of groups that are backfilled at the same time
	// A backfill of at most smallBackfillBytes takes little memory, and mostly waits for the log. So more of them run at
	// the same time, and share the log's syncs.
	smallBackfillsMax  = 128
	smallBackfillBytes = 256 << 10

	// backfillPauseMax is the longest pause between two attempts of a backfill. Each attempt decodes several requests.
	backfillPauseMax = time.Second

	checkInterval = time.Second // how often a switchover checks whether its cutoffs are still needed
	holdMargins   = 5           // for how many margins after its backfill a switchover may hold the log
	// holdRejectedMax is how long it may hold the log while writes are rejected. A leader that stops rejects them for less.
	holdRejectedMax = 5 * time.Second
)

// runSwitchover carries out a switchover. It builds the cutoffs, finds out whether the new source is a replica,
// backfills it, and ends the cutoffs once they are not needed. It returns early if the group switches over again or ctx
// is done.
func (m *Merger) runSwitchover(ctx context.Context, s *switchover) {
	s.margin = m.deps.Options().Margin
	if isNeeded := m.buildCutoffs(ctx, s); !isNeeded {
		return
	}
	if isNeeded := m.compareSuccessor(ctx, s); !isNeeded {
		return
	}
	m.drainSparePaths(ctx, s)
	if isCurrent := m.backfillSource(ctx, s); isCurrent {
		m.endCutoffs(ctx, s)
	}
}

// buildCutoffs builds the cutoffs, retrying until it succeeds. It returns false if they are no longer needed.
func (m *Merger) buildCutoffs(ctx context.Context, s *switchover) bool {
	for isFirst := true; !isClosed(s.replaced); isFirst = false {
		start := time.Now()
		cutoffs, err := m.readCutoffs(ctx, s)
		if err == nil {
			m.deps.Metrics.CutoffSeconds.Observe(time.Since(start).Seconds())
			s.cutoffs = cutoffs
			return true
		}
		if isFirst && ctx.Err() == nil {
			m.deps.Logger.Error("cannot find the newest sample of each series for a switchover; highlander tries again", "err", err)
		}
		if periodic.Sleep(ctx, retryPause) != nil {
			break
		}
	}
	return false
}

// readCutoffs takes the cutoffs from the group's table, and reads the log for whatever the table does not cover. If the
// log is no longer kept for this switchover, all series get the single cutoff that the state has recorded.
//
// The cutoff.Switchover tells the builder how to interpret the log. Guard is how far the two sources' clocks may
// differ. A batch that is later than Present comes from a wrong clock. Reached is the new server's newest sample time.
// For a change of path, TookOverAt is the newest sample time of the previous server, and Delivered is the time that the
// former path's slowest shard has reached.
func (m *Merger) readCutoffs(ctx context.Context, s *switchover) (*cutoff.Cutoffs, error) {
	id := s.source.Group
	options := m.deps.Options()
	g, _ := m.deps.State.Group(id)
	newest := max(g.NewestAccepted, g.NewestFilled)
	of := cutoff.Switchover{
		OpenSwitchover: s.state, Former: s.change.From, Source: s.change.To,
		Guard: options.ClockSkewGuard, SendsUp: g.SendsUp(),
		Present: min(m.deps.Tracker.BatchTime(id).UnixMilli(), newest+rebuild.SetBackSlack.Milliseconds()),
	}
	of.IsLikelyReplica = m.deps.State.HasHadReplicas(id) && !fill.IsUnnamed(s.change.To)
	for _, seen := range m.deps.Tracker.Sources(id) {
		if fsm.ServerOf(seen.Name) == fsm.ServerOf(s.change.To) {
			of.Reached = max(of.Reached, seen.Newest)
		}
	}
	if s.change.Reason == fsm.ReasonPath {
		of.Guard = 0 // there is only one clock
		of.Path = &cutoff.PathChange{TookOverAt: g.Takeover().Boundary, Delivered: s.state.Boundary}
		if slowest, isKnown := m.deps.Tracker.DeliveredUpTo(id, s.change.Epoch-1); isKnown {
			of.Path.Delivered = min(of.Path.Delivered, slowest)
		}
	}
	b := cutoff.NewBuilder(of)
	if !s.state.HoldsLog() {
		return b.Cutoffs(), nil
	}
	if !s.isContinued { // otherwise the table has seen samples of the new source too
		m.tables.lendIfEqualToLog(ctx, id, s.change.Epoch, b.TakeTable)
	}
	job := &logscan.Job{Group: id, From: s.state.From, Labels: options.Decode.Labels, Begin: b.Begin, Wants: b.Wants, WithLate: true}
	job.Use = func(d *logscan.Decoded) {
		if d.Err != nil {
			m.deps.Logger.Warn("a batch cannot be decoded at a switchover; the new current source may duplicate its samples",
				"index", d.Index, "err", d.Err)
			return
		}
		b.Use(d)
	}
	m.deps.Recent.Add(job)
	if err := m.deps.Recent.Wait(ctx, job); err != nil {
		return nil, err
	}
	return b.Cutoffs(), nil
}

// backfillSource writes the new source's buffered requests into the log, and then admits live requests. It returns
// false if the log rejects the requests because another source has become current, or if ctx is done. Other failures
// are retried indefinitely, with a growing pause. Each attempt takes a slot of a semaphore, which limits how many
// groups are backfilled at the same time. Live requests are admitted under the buffer's lock, and only if the source
// has no request left in it, so none can overtake a buffered one.
func (m *Merger) backfillSource(ctx context.Context, s *switchover) bool {
	admitLiveRequests := func() {
		s.liveAt = m.deps.Now()
		s.needed.Store(&s.liveAt)
		close(s.backfilled)
	}
	backfill := m.backfill
	if s.isOfUnrelated() {
		backfill = m.backfillUnrelated
	}
	pause := retryPause
	for warned := false; ; {
		slots := m.switchovers.slots
		if m.deps.Standbys.Bytes(s.source) <= smallBackfillBytes {
			slots = m.switchovers.smallSlots
		}
		slots <- struct{}{} // one attempt only: a group whose backfill always fails must not block other groups
		err := backfill(ctx, s, m.deps.Standbys.List(s.source))
		<-slots
		isLive := false
		if err == nil {
			isLive = m.deps.Standbys.CallIfEmpty(s.source, admitLiveRequests)
		}
		switch {
		case isLive:
			m.deps.Metrics.SwitchoverSeconds.Observe(time.Since(s.found).Seconds())
			m.logSwitchover(s)
			return true
		case err == nil:
			continue // more requests of the source have arrived in the buffer
		case errors.Is(err, commit.ErrCurrentChanged), ctx.Err() != nil:
			return false
		case !warned && !errors.Is(err, errAwaitsFormer):
			m.deps.Logger.Warn("a backfill failed; highlander tries again",
				"tenant", s.source.Group.Tenant, "group", s.source.Group.Name, "source", s.source.Name, "err", err)
			warned = true
		}
		if periodic.Sleep(ctx, pause) != nil {
			return false
		}
		pause = min(2*pause, backfillPauseMax)
	}
}

// logSwitchover logs that a backfill is finished. If an earlier leader began the switchover, the line has only the figures of this leader.
func (m *Merger) logSwitchover(s *switchover) {
	logger := m.deps.Logger.With("tenant", s.source.Group.Tenant, "group", s.source.Group.Name, "source", fsm.ServerOf(s.source.Name),
		"epoch", s.change.Epoch, "backfilled", s.total.Backfilled)
	if path := fsm.PathOf(s.source.Name); path != "" {
		logger = logger.With("path", path)
	}
	if s.isContinued {
		logger.Info("finished the backfill of a switchover that an earlier leader began")
		return
	}
	logger.Info("current source changed", "from", fsm.ServerOf(s.change.From), "reason", s.change.Reason, "newest_before_ms", s.state.Boundary,
		"deduplicated", s.total.Deduplicated, "largest_gap_ms", s.cutoffs.LargestGap(), "series", s.cutoffs.Series())
}

// endCutoffs runs after the backfill, and returns when the switchover is no longer open in the state. It proposes the
// end of the cutoffs once they are not needed: the new source is unrelated or has passed them, or they come from a
// wrong clock. If that takes too long, it releases only the log, and the cutoffs stay in memory. A command that fails
// is proposed again at the next check.
func (m *Merger) endCutoffs(ctx context.Context, s *switchover) {
	acceptedAt := m.deps.Now() // when the group could last write
	for ticks := time.Tick(checkInterval); ; {
		now := m.deps.Now()
		if m.deps.Gate(s.source.Group) == nil {
			acceptedAt = now
		}
		end := &fsm.SwitchoverEnd{Group: s.source.Group, Epoch: s.change.Epoch, Time: now.UnixMilli()}
		switch open, _ := m.deps.State.OpenSwitchover(s.source.Group); {
		case open.Index != s.state.Index:
			if s.isOfUnrelated() {
				_ = periodic.Sleep(ctx, s.margin) // see hasBackfilled
			}
			m.switchovers.remove(s)
			return
		case s.isOfUnrelated(), s.hasPassedCutoffs(now), m.areCutoffsAhead(s):
			_ = commit.Command(ctx, m.deps.Log, end)
		case open.HoldsLog() && now.Sub(s.liveAt) >= holdMargins*s.margin,
			open.HoldsLog() && now.Sub(acceptedAt) >= holdRejectedMax && m.deps.State.HeldForCutoffs() <= open.From:
			// The new source may never send again. The log would fill the disks if it were kept for the cutoffs, or
			// has just done so. If a backlog has filled them, a release would free nothing.
			end.LogOnly = true
			end.Boundary = s.cutoffs.Newest()
			_ = commit.Command(ctx, m.deps.Log, end)
		}
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}

// hasPassedCutoffs reports whether a live request has had its newest sample above all cutoffs, and the same was true of
// every live request during the last margin. The new source's slower shards are then assumed to have no duplicates
// left, so the cutoffs can end.
func (s *switchover) hasPassedCutoffs(now time.Time) bool {
	return s.passed.Load() && now.Sub(*s.needed.Load()) >= s.margin
}

// areCutoffsAhead reports whether the cutoffs are more than twice fsm.FutureMax ahead of the group's present time. They
// then come from a clock that was ahead and has since been corrected, and would drop all new samples.
func (m *Merger) areCutoffsAhead(s *switchover) bool {
	limit := m.deps.Tracker.BatchTime(s.source.Group).Add(2 * fsm.FutureMax).UnixMilli()
	return max(s.cutoffs.Newest(), s.state.Boundary) > limit
}
