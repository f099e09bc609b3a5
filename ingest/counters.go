package ingest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
)

// The replicated state counts the samples of each batch itself. This file counts everything else, and writes the counts into the log as
// entries of their own:
//
//	addUnwrittenToCounters: deduplicated, duplicate and rejected samples ───┐
//	standby.Buffer.TakeCounts: requests of standbys ────────────────────────┴▶ counters ─▶ takeCountsForEntry ─▶ log ─▶ fsm.Counters
//
// The counts are written every two seconds, before other nodes drop buffered requests, and before an answer to a request with deduplicated
// samples.

// counters collect counts until they are in the log. Each committed change keeps the equations of fsm.GroupCounters true, and is applied
// once. If it is unknown whether a change was committed, the same bytes are proposed again with the same number.
type counters struct {
	h      *Handler
	origin string      // unique id of this leader's counters
	over   atomic.Bool // true when this node no longer leads: from then on no counts are written to the log

	mu          sync.Mutex
	sources     map[standby.Source]*sourceCounts
	switchovers map[*switchover.Switchover]fsm.SwitchoverCounters
	// uncommitted has the ids of requests that are counted here, but whose counts are not in the log yet. Until then such a request is
	// answered 503. When the sender sends it again, it is not counted twice.
	uncommitted map[fsm.RequestID]struct{}

	committing chan struct{} // a lock for number and pending: this channel is full while commit runs
	number     uint64        // number of the last change of the counters
	pending    []byte        // last change of the counters, encoded; nil after the change is committed
}

// uncommittedMax limits the number of ids in uncommitted. At the limit all ids are forgotten, and the samples of their requests may be
// counted twice.
const uncommittedMax = 16384

// sourceCounts are the counts of one source since the last commit of the counters.
type sourceCounts struct {
	deduplicated uint64
	duplicate    uint64
	rejected     map[string]uint64 // rejected samples by reason
	standby      fsm.StandbyCounters
}

func newCounters(h *Handler) *counters {
	return &counters{
		h: h, origin: uuid.NewString(), sources: make(map[standby.Source]*sourceCounts),
		switchovers: make(map[*switchover.Switchover]fsm.SwitchoverCounters),
		uncommitted: make(map[fsm.RequestID]struct{}), committing: make(chan struct{}, 1),
	}
}

// updateSourceCounts calls change with the counts of a source, while c is locked.
func (c *counters) updateSourceCounts(s standby.Source, change func(*sourceCounts)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.sources[s]
	if counts == nil {
		counts = new(sourceCounts)
		c.sources[s] = counts
	}
	change(counts)
}

func (s *sourceCounts) addRejected(list rejections) {
	for i := range list {
		if list[i].samples == 0 {
			continue
		}
		if s.rejected == nil {
			s.rejected = make(map[string]uint64)
		}
		s.rejected[list[i].reason] += list[i].samples
	}
}

// addSwitchoverFigures adds the backfilled samples, deduplicated samples and largest gap of a switchover to the counters.
func (c *counters) addSwitchoverFigures(s *switchover.Switchover, d fsm.SwitchoverCounters) {
	if d == (fsm.SwitchoverCounters{}) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.switchovers[s]
	c.switchovers[s] = fsm.SwitchoverCounters{
		Epoch: s.Epoch, Backfilled: sum.Backfilled + d.Backfilled, Deduplicated: sum.Deduplicated + d.Deduplicated,
		LargestGap: max(sum.LargestGap, d.LargestGap),
	}
}

// countUnwrittenSamples counts the samples of a request that are in no batch. If some are deduplicated, it also commits the counters.
// Otherwise their count would be lost if the leader dies after the answer.
func (l *leadership) countUnwrittenSamples(ctx context.Context, rq *request, wrong rejections) error {
	if rq.deduplicated == 0 {
		l.addUnwrittenToCounters(rq, wrong)
		return nil
	}
	c, id := l.counters, rq.requestID()
	c.mu.Lock()
	_, counted := c.uncommitted[id]
	if len(c.uncommitted) >= uncommittedMax {
		clear(c.uncommitted)
	}
	c.uncommitted[id] = struct{}{}
	c.mu.Unlock()
	if !counted {
		l.addUnwrittenToCounters(rq, wrong)
	}
	if err := c.commit(ctx); err != nil {
		return fmt.Errorf("deduplicated samples cannot be counted now; try again: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.uncommitted, id)
	return nil
}

// addUnwrittenToCounters counts the samples of a request that are in no batch: rejected, deduplicated and duplicate ones.
func (l *leadership) addUnwrittenToCounters(rq *request, wrong rejections) {
	l.metrics.exemplarsRejected.Add(float64(rq.scan.Rejected.Exemplars))
	stored, backfilled := rq.scan.Counts.Samples()-rq.deduplicated, uint64(0)
	if rq.backfill {
		backfilled = stored
	}
	if rq.switchover != nil {
		l.counters.addSwitchoverFigures(rq.switchover, rq.switchover.CountSamples(backfilled, rq.deduplicated))
	}
	repeated := rq.duplicate && !rq.backfill && stored > 0
	if !repeated && rq.deduplicated == 0 && len(wrong) == 0 {
		return
	}
	l.counters.updateSourceCounts(rq.source(), func(s *sourceCounts) {
		if repeated {
			s.duplicate += stored
		}
		s.deduplicated += rq.deduplicated
		s.addRejected(wrong)
	})
}

// replicatedStandbyCounts returns the counts of buffered requests in the replicated state, for each source that has some.
func (h *Handler) replicatedStandbyCounts() map[standby.Source]fsm.StandbyCounters {
	counts := make(map[standby.Source]fsm.StandbyCounters)
	for _, g := range h.state.Groups() {
		for i := range g.Sources {
			if s := &g.Sources[i]; s.Standby.Buffered > 0 {
				counts[standby.Source{Group: g.ID, Name: s.Name}] = s.Standby
			}
		}
	}
	return counts
}

// commitCounters commits all counters of this node, if it leads.
func (h *Handler) commitCounters(ctx context.Context) error {
	if l := h.leadership.Load(); l != nil {
		return l.commitAllCounters(ctx)
	}
	return errNoLeader
}

// commitAllCounters commits all counters, including those of the standby buffer.
func (l *leadership) commitAllCounters(ctx context.Context) error {
	if !l.counters.over.Load() {
		for source, counts := range l.standbys.TakeCounts() {
			l.counters.updateSourceCounts(source, func(s *sourceCounts) { s.standby.Add(counts) })
		}
	}
	return l.counters.commit(ctx)
}

// commit writes the counters into the log. Only one call at a time does that, the others wait. Counts that arrive during its last entry
// wait for the next call: otherwise a busy source could keep commit from ever returning.
func (c *counters) commit(ctx context.Context) error {
	select {
	case c.committing <- struct{}{}:
		defer func() { <-c.committing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for isLast := false; !c.over.Load(); {
		if c.pending == nil {
			var change *fsm.Counters
			if change, isLast = c.takeCountsForEntry(c.h.now()); change == nil {
				return nil
			}
			entry, err := fsm.Encode(change)
			if err != nil {
				return fmt.Errorf("encode counters: %w", err)
			}
			c.pending = entry
		}
		// The log keeps the slice that it gets. After a failure pending is proposed again, so the log gets a copy.
		response, _, err := c.h.node.Propose(slices.Clone(c.pending), proposeTimeout).Wait(ctx)
		if err != nil {
			return fmt.Errorf("commit counters: %w", err)
		}
		c.pending = nil
		if err, failed := response.(error); failed {
			c.h.log.Error("an update of the counters was inconsistent and is ignored; samples are not affected; please report this bug", "err", err)
		}
		if isLast {
			return nil
		}
	}
	return errNoLeader // this node no longer leads, and the next leader has counters of its own
}

// countersBytesMax keeps one change of the counters far below the size limit of a log entry.
const countersBytesMax = fsm.MaxEntryBytes / 4

// takeCountsForEntry takes as many counts as fit into one log entry. It returns nil if there are none. It never divides the counts of one
// source. isLast says whether it has taken all counts.
func (c *counters) takeCountsForEntry(now time.Time) (change *fsm.Counters, isLast bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sources) == 0 && len(c.switchovers) == 0 {
		return nil, true
	}
	size, groups := 0, make(map[fsm.GroupID]*fsm.GroupCounters)
	groupOf := func(id fsm.GroupID) *fsm.GroupCounters {
		if groups[id] == nil {
			groups[id] = &fsm.GroupCounters{Group: id}
			size += 100 + len(id.Tenant) + len(id.Name)
		}
		return groups[id]
	}
	for s, figures := range c.switchovers {
		if size >= countersBytesMax {
			break
		}
		g := groupOf(s.Source.Group)
		g.Switchovers = append(g.Switchovers, figures)
		size += 100
		delete(c.switchovers, s)
	}
	for source, counts := range c.sources {
		if size >= countersBytesMax {
			break
		}
		counts.addToGroup(groupOf(source.Group), source.Name)
		size += 300 + 2*len(source.Name) // the entry contains the source's name twice
		delete(c.sources, source)
	}
	c.number++
	change = &fsm.Counters{Origin: c.origin, Seq: c.number, Time: now.UnixMilli()}
	for _, g := range groups {
		change.Groups = append(change.Groups, *g)
	}
	return change, len(c.sources) == 0 && len(c.switchovers) == 0
}

func (s *sourceCounts) addToGroup(g *fsm.GroupCounters, name string) {
	received := s.deduplicated + s.duplicate
	for reason, n := range s.rejected {
		if g.Rejected == nil {
			g.Rejected = make(map[string]uint64)
		}
		g.Rejected[reason] += n
		received += n
	}
	g.Deduplicated += s.deduplicated
	g.Duplicate += s.duplicate
	if received > 0 {
		if g.Received == nil {
			g.Received = make(map[string]uint64)
		}
		g.Received[name] += received
	}
	if g.Standby == nil {
		g.Standby = make(map[string]fsm.StandbyCounters)
	}
	g.Standby[name] = s.standby // added even if all counts are zero, because the entry makes the source known to the replicated state
}
