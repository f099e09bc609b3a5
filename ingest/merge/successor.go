package merge

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/periodic"
)

// Cutoffs assume that the former source has delivered the new source's earlier samples, which is true only for a
// replica. So the table compares the two sources before the backfill. A sender that is not a replica gets no cutoffs:
// its backfill writes exactly the samples that are missing from the log, and its live requests pass unchanged.

// roundWaitMax is how long a backfill waits for the new source's buffered requests to cover a whole round of scrapes.
const roundWaitMax = 2 * time.Minute

// compareSuccessor finds out whether the new current source is a replica of the former one, and stores the verdict in
// s.succession. Only a source that is shown to be unrelated is backfilled without cutoffs. If the verdict needs a whole
// round of scrapes, compareSuccessor waits up to roundWaitMax for more requests, and closes s.awaitsRound so that live
// requests are buffered meanwhile. It returns false if the switchover is over.
func (m *Merger) compareSuccessor(ctx context.Context, s *switchover) bool {
	defer close(s.compared)
	isSameServer := fsm.ServerOf(s.change.From) == fsm.ServerOf(s.change.To)
	if isSameServer || !m.tables.isEnabled(s.source.Group) { // in both cases the operator has declared them replicas
		s.succession = fill.OfReplica
		return true
	}
	if m.deps.Standbys.Bytes(s.source) > 0 && m.tables.find(s.source.Group) == nil {
		m.OpenTables()
	}
	c := comparison{m: m, source: s.source, successor: fill.NewSuccessor(s.change.To, s.change.From), deadline: time.Now().Add(roundWaitMax)}
	for {
		s.succession = c.advance(ctx)
		if s.succession != fill.NeedsRound || time.Now().After(c.deadline) {
			return ctx.Err() == nil
		}
		if !isClosed(s.awaitsRound) {
			close(s.awaitsRound)
		}
		if periodic.Sleep(ctx, upkeepInterval) != nil || isClosed(s.replaced) {
			return false
		}
	}
}

// comparison passes the buffered requests of a new source to the table.
type comparison struct {
	m         *Merger
	source    standby.Source
	successor *fill.Successor
	readUpTo  int64 // arrival time
	deadline  time.Time
}

// advance passes the new current source's buffered requests to the table, starting after those of the previous call, to
// find out whether the source is a replica. It stops as soon as that is shown, usually by the first request or even
// before it. It returns the verdict so far: fill.NoEvidence if the group has no table, and fill.NeedsRound if the
// caller should try again later.
func (c *comparison) advance(ctx context.Context) fill.Succession {
	verdict := fill.NoEvidence
	judge := func(t *fill.Table) { verdict = t.JudgeSuccessor(c.successor) }
	if hasTable := c.withTable(ctx, judge); !hasTable || verdict == fill.OfReplica {
		return verdict
	}
	last := c.m.deps.Standbys.LatestArrival().UnixMicro()
	for isReplica := false; !isReplica && c.readUpTo < last && ctx.Err() == nil; {
		next := c.m.deps.Standbys.After(c.source, c.readUpTo)
		if next == nil {
			break
		}
		err := c.m.deps.Unlogged.Read(c.source, next, func(rq *decode.Request) error {
			body := c.m.tables.bodyOf(rq)
			c.withTable(ctx, func(t *fill.Table) { isReplica = t.CompareSuccessor(c.successor, body) })
			return nil
		})
		if err != nil { // there is no memory now
			return fill.NeedsRound
		}
		c.readUpTo = next.Arrived
	}
	c.withTable(ctx, judge)
	return verdict
}

// withTable calls use with the group's table locked, after waiting for the table to be built. It reports whether there
// was a table to use.
func (c *comparison) withTable(ctx context.Context, use func(*fill.Table)) (hasTable bool) {
	g := c.m.tables.find(c.source.Group)
	if g == nil || c.m.tables.acquireTable(ctx, g) != nil {
		return false
	}
	defer g.release()
	if !g.isClosed {
		use(g.table)
	}
	return !g.isClosed
}

// isAwaitingRound reports whether the backfill is waiting until a whole round of the new source's scrapes is buffered,
// to find out whether that source is a replica. Its live requests must then be buffered instead of waiting.
func (s *switchover) isAwaitingRound() bool { return isClosed(s.awaitsRound) && !isClosed(s.compared) }

// isOfUnrelated reports whether the new source is known not to be a replica. No cutoffs apply to it then, because the
// former source has delivered none of its samples.
func (s *switchover) isOfUnrelated() bool { return s.succession == fill.OfUnrelated }

// backfillUnrelated writes the buffered requests of a new current source that is not a replica into the log. No cutoffs
// apply, but fills and late batches have already stored a part of its requests. So it waits for the late batches that
// are being written, looks up the buffered samples in the log, and writes only the missing ones. One lookup takes a
// limited number of samples, so a long list of requests needs several.
func (m *Merger) backfillUnrelated(ctx context.Context, s *switchover, items []*standby.Item) (err error) {
	defer func() { s.unlogged = nil }()
	if err := m.tables.late.AwaitWrites(ctx); err != nil {
		return err
	}
	for len(items) > 0 {
		if s.unlogged, err = m.deps.Unlogged.Find(ctx, s.source, items, logscan.All); err != nil {
			return err
		}
		if err := m.backfill(ctx, s, s.unlogged.Items); err != nil {
			return err
		}
		items = items[len(s.unlogged.Items):]
	}
	return nil
}

// hasBackfilled reports whether a live request is a retry of a buffered request that the backfill of an unrelated
// source has already finished (s.taken). The log cannot recognize such a retry by its ID if the samples were stored as
// fills, whose batches have no ID.
func (m *switchovers) hasBackfilled(rq *decode.Request) bool {
	m.mu.RLock()
	s := m.groups[rq.Source.Group]
	m.mu.RUnlock()
	return s != nil && isClosed(s.backfilled) && s.taken[rq.ID()]
}

// cutOffMemory is how long a CutOff is reported after its last sample was counted.
const cutOffMemory = time.Hour

// CutOff counts the old samples of a group that were dropped without evidence that they are duplicates: their series
// are not in the log, and their source is not known to be a replica. Either a switchover has cut them off, or a standby
// did not catch up in time.
type CutOff struct {
	Source  string // the last such server
	Samples uint64
	at      time.Time
}

type cutOffs struct {
	mu     sync.Mutex
	groups map[fsm.GroupID]CutOff
}

// recordCutOff records, for the status, that samples of a source were dropped without evidence that they are
// duplicates. It logs a warning when the group gets its CutOff.
func (m *Merger) recordCutOff(source standby.Source, samples uint64) {
	if samples == 0 {
		return
	}
	c := &m.tables.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	id := source.Group
	server := fsm.ServerOf(source.Name)
	if c.groups[id].Samples == 0 {
		m.deps.Logger.Warn("old samples of a source are not stored; they are lost unless another source of its group has sent them",
			"tenant", id.Tenant, "group", id.Name, "source", server)
	}
	if c.groups == nil {
		c.groups = map[fsm.GroupID]CutOff{}
	}
	c.groups[id] = CutOff{Source: server, Samples: c.groups[id].Samples + samples, at: m.deps.Now()}
}

// recordWithheldBacklog reports a standby's samples as possibly lost (see CutOff), because they were dropped as too old
// for the table to judge. It ignores them if their source was found to be a replica while they waited in the buffer,
// because the current source has then scraped the same targets.
func (m *Merger) recordWithheldBacklog(source standby.Source, samples uint64) {
	if samples > 0 && !m.tables.isKnownReplica(source.Group, fsm.ServerOf(source.Name)) {
		m.recordCutOff(source, samples)
	}
}

// isKnownReplica reports whether the last comparison of a group's sources has found a standby to be a replica.
func (f *tables) isKnownReplica(id fsm.GroupID, server string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.groups[id] != nil && slices.Contains(f.groups[id].replicas, server)
}

// forgetOfReplicas removes the group's CutOff if its source has turned out to be a replica. The dropped samples were
// then duplicates, and there is no loss to report.
func (c *cutOffs) forgetOfReplicas(id fsm.GroupID, replicas []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(replicas, c.groups[id].Source) {
		delete(c.groups, id)
	}
}

// RecentlyCutOff returns, by group, the samples that were dropped without evidence that another source had delivered
// them. It forgets a group cutOffMemory after its last such sample.
func (m *Merger) RecentlyCutOff() map[fsm.GroupID]CutOff {
	c := &m.tables.cutOffs
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.groups, func(_ fsm.GroupID, cut CutOff) bool { return m.deps.Now().Sub(cut.at) > cutOffMemory })
	return maps.Clone(c.groups)
}
