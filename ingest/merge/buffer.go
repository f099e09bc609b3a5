package merge

import (
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
)

// bufferedFrom returns a request in the form that the standby buffer stores. It shares the compressed body with rq.
func bufferedFrom(rq *decode.Request) standby.Request {
	return standby.Request{ID: rq.ID(), Source: rq.Source, Protocol: rq.Protocol, Body: rq.Body}
}

// Buffer stores a standby's request on the disks of two nodes, or of the only node. It returns commit.ErrCurrentChanged
// if the source is no longer a standby. If the request is decoded, the group's table may read it immediately and
// release it.
func (m *Merger) Buffer(ctx context.Context, rq *decode.Request) error {
	isSpare := m.deps.Tracker.IsSpare(rq.Source.Group, rq.Source.Name)
	if rq.Scan != nil && !isSpare && m.tables.isFilling(rq.Source.Group) {
		rq.Hashes() // now, while the group is not locked
		withdraw := m.tables.scans.offer(rq)
		defer withdraw()
	}
	r := bufferedFrom(rq)
	current, _, _ := m.deps.State.Current(rq.Source.Group)
	r.IsCopy = isOtherPath(current, rq.Source.Name)
	err := m.deps.Standbys.Add(ctx, r, func() error {
		if current, _, elected := m.deps.State.Current(rq.Source.Group); !elected || current == rq.Source.Name {
			return commit.ErrCurrentChanged
		}
		return nil
	})
	if err == nil && !isSpare {
		m.tables.showToTable(ctx, rq)
	}
	return err
}

// caughtUpBytes is how much a backfill writes in a fraction of a second, which live requests can wait for. They must
// wait at some point, or the buffer would never become empty.
const caughtUpBytes = 8 << 20

// IsFarBehind reports whether the backfill of a new current source still has a lot to write, or cannot begin without
// more requests from that source. If so, the source's live requests should go to BufferBehindBackfill instead of
// waiting in AwaitTurn.
func (m *Merger) IsFarBehind(source standby.Source) bool {
	s := m.switchovers.backfilling(source.Group)
	if s == nil || s.source != source {
		return false
	}
	return s.isAwaitingRound() || m.deps.Standbys.Bytes(source) > caughtUpBytes
}

// BufferBehindBackfill stores a live request of a new current source in the standby buffer, behind the requests that
// its backfill has yet to write. The backfill then writes it too, so the samples stay in order and the sender need not
// wait. It returns commit.ErrCurrentChanged if the backfill has ended, and the request must be routed again.
func (m *Merger) BufferBehindBackfill(ctx context.Context, rq *decode.Request) error {
	s := m.switchovers.backfilling(rq.Source.Group)
	r := bufferedFrom(rq)
	r.JoinsBackfill = true
	return m.deps.Standbys.Add(ctx, r, func() error {
		if s == nil || s.source != rq.Source {
			return commit.ErrCurrentChanged
		}
		if isClosed(s.backfilled) || isClosed(s.replaced) {
			return commit.ErrCurrentChanged
		}
		return nil
	})
}

// A request leaves the standby buffer when it is backfilled, when an operator forgets its source, or when it is older
// than releaseLimit.

// fillHoldMax is how much longer than usual a buffered request is kept for the table.
const fillHoldMax = 10 * time.Minute

// spareSlack is how much longer the requests of a spare path are kept. The spare path may deliver a sample one
// batch_send_deadline earlier than the path in use. If it takes over, it must still have every sample that is needed or
// not yet counted.
const spareSlack = 10 * time.Second

// bufferNeeds describes which of a source's buffered requests are still needed. Its times are arrival times in Unix
// microseconds.
type bufferNeeds struct {
	isBackfilling bool  // the group has a switchover whose backfill has not ended
	isForgotten   bool  // the source has been silent for too long, or has had to make room
	latest        int64 // no request had arrived later when isForgotten was true
	// delivered is the time before which the current source has delivered the samples of all requests, or 0 if that is
	// not known.
	delivered int64
	tableFrom int64 // the oldest request that the group's table may need
	ledFor    time.Duration
	// isLateBehind means that requests wait for their turn as late batches.
	isLateBehind bool
}

// releaseLimit returns the arrival time before which a standby's buffered requests are dropped. ok is false if all must
// stay.
//
// A request is needed for a switchover until the current source has sent the same period (n.delivered). The table may
// need it for longer (n.tableFrom), but gets only fillHoldMax more, so that one stuck sample cannot fill the buffer.
// That bound does not apply while late batches are behind but make progress: the buffer may then fill up, and the
// sender gets 503. A forgotten source loses all its requests, unless its group is being backfilled.
func releaseLimit(n bufferNeeds) (before int64, ok bool) {
	switch {
	case n.isLateBehind:
		return min(n.delivered, n.tableFrom), n.delivered != 0
	case n.isForgotten:
		return n.latest + 1, !n.isBackfilling
	case n.delivered == 0:
		return 0, false
	case n.ledFor < fillHoldMax: // this node has just been elected, and if its clock is ahead, all requests look old
		return min(n.delivered, n.tableFrom), true
	}
	return max(min(n.delivered, n.tableFrom), n.delivered-fillHoldMax.Microseconds()), true
}

// OpenTables gives a table to each group with a standby. The leader calls it twice a second.
func (m *Merger) OpenTables() { m.tables.openForStandbys(m.deps.Standbys.Sources()) }

// TidyBuffer drops the buffered requests that are no longer needed, and counts their samples. The leader calls it just
// before it commits the counters, which would otherwise be lost if it were deposed in between.
//
// For each source, it collects the facts from which releaseLimit decides: how far the current source has delivered, the
// oldest request that the table or a late batch needs, and whether the tracker has forgotten the source, for example
// after a long silence.
func (m *Merger) TidyBuffer() {
	buffered := m.deps.Standbys.Sources()
	latest := m.deps.Standbys.LatestArrival().UnixMicro()
	m.tables.openForStandbys(buffered)
	forgotten := m.deps.Tracker.TakeForgotten()
	edges := make(map[standby.Source]bufferEdge, len(buffered))
	defer m.edges.Store(&edges)
	for _, s := range buffered {
		edges[s] = m.edgeOf(s)
		if m.deps.Tracker.IsResting(s.Group) && !forgotten.Has(s.Group, s.Name) {
			continue
		}
		n := bufferNeeds{latest: latest, tableFrom: m.tables.oldestNeeded(s.Group), ledFor: m.deps.Now().Sub(m.since)}
		n.tableFrom = min(n.tableFrom, m.tables.late.OldestNeeded(s))
		n.isLateBehind = m.tables.late.IsBehind(s)
		n.isForgotten = forgotten.Has(s.Group, s.Name)
		if n.isForgotten {
			n.isBackfilling = m.switchovers.backfilling(s.Group) != nil
		}
		n.delivered, _ = m.deps.Tracker.DeliveredBefore(s.Group, s.Name)
		before, ok := releaseLimit(n)
		if !ok {
			continue
		}
		if !n.isForgotten && m.deps.Tracker.IsSpare(s.Group, s.Name) {
			before -= spareSlack.Microseconds()
		}
		requests := m.dropBefore(s, before)
		edges[s] = m.edgeAfterDrop(s, n)
		if n.isForgotten && m.deps.Lines.Allow() {
			m.deps.Logger.Warn("a silent source is forgotten, and its buffered requests are dropped",
				"tenant", s.Group.Tenant, "group", s.Group.Name, "source", s.Name, "requests", requests)
		}
	}
}

// Forget drops the requests of a source that have arrived up to a time, at an operator's command.
func (m *Merger) Forget(s standby.Source, upTo time.Time) {
	m.deps.Logger.Info("a source is forgotten at an operator's request, and its buffered requests are dropped",
		"tenant", s.Group.Tenant, "group", s.Group.Name, "source", s.Name, "requests", m.dropBefore(s, upTo.UnixMicro()+1))
}

// dropBefore drops the buffered requests of a source that arrived before a time in Unix microseconds, and counts their
// samples. It returns the number of requests.
func (m *Merger) dropBefore(s standby.Source, before int64) (requests int) {
	dropped := m.deps.Standbys.TakeBefore(s, before)
	m.countDropped(s, dropped)
	return len(dropped)
}

// oldestNeeded returns the arrival time of the oldest buffered request that a group's table may need, in Unix
// microseconds. It returns math.MaxInt64 if no request is needed.
func (f *tables) oldestNeeded(id fsm.GroupID) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if g := f.groups[id]; g != nil {
		return g.oldestNeeded
	}
	return math.MaxInt64
}

// A standby's samples are counted when their request leaves the buffer. The table has recorded their outcomes in the
// request's tally by then. A request that no table has read is unexamined, and its number of samples is an estimate.
// The requests of a spare path are not counted: they are copies that exist only for highlander, so dropping them is not
// a saving.

// countDropped counts the samples of requests that were dropped from the buffer. Each sample is counted under the
// outcome in its request's tally. The requests of a spare path are only copies, and are not counted.
func (m *Merger) countDropped(s standby.Source, items []*standby.Item) {
	if len(items) == 0 || m.deps.Tracker.IsSpare(s.Group, s.Name) {
		return
	}
	var sum standby.Outcomes
	perByte := m.deps.Tracker.SamplesPerByte(s.Group, s.Name)
	rest := m.whyUnexamined(s.Group)
	for _, it := range items {
		for o, samples := range it.Tally.Close(it.EstimateSamples(perByte), rest) {
			sum[o] += samples
		}
	}
	m.deps.Counters.AddOutcomes(s.Group, sum, sum[standby.Stored])
	m.recordWithheldBacklog(s, sum[standby.OldBacklog])
}

// countBackfilled counts the outcomes of a standby's request that a backfill has taken out of the buffer. The group's
// other counters already include these samples, as accepted or deduplicated, and any earlier fills from the request
// too. The last argument of AddOutcomes is the number of such samples, so that a total does not include them twice. A
// request from another path of the current server is not a standby's, and gets no outcomes.
func (m *Merger) countBackfilled(b *backfilled) {
	id := b.Source.Group
	if b.switchover.change.Reason == fsm.ReasonPath || b.item.IsCopy {
		m.deps.Counters.AddOutcomes(id, standby.Outcomes{}, b.deduplicated)
		return
	}
	samples := b.stored + b.deduplicated
	b.item.Tally.AddStoredApart(b.stored)
	outcomes := b.item.Tally.Close(samples, m.whyUnexamined(id))
	filled := outcomes[standby.Stored] - min(b.stored, outcomes[standby.Stored]) // stored before the backfill
	m.deps.Counters.AddOutcomes(id, outcomes, samples+filled)
}

// whyUnexamined returns why a sample of a group's standbys has left the buffer without an outcome. Either fills are
// disabled, or the group is pinned, or the request left before the table had judged the sample.
func (m *Merger) whyUnexamined(id fsm.GroupID) standby.Outcome {
	switch {
	case !m.tables.isEnabled(id):
		return standby.FillsOff
	case !m.tables.isFilling(id):
		return standby.Pinned
	}
	return standby.NotJudged
}

// Pending returns the samples in the standby buffer, by group. The number is estimated for unread requests.
func (m *Merger) Pending() map[fsm.GroupID]uint64 {
	pending := make(map[fsm.GroupID]uint64)
	for _, s := range m.deps.Standbys.Sources() {
		if m.deps.Tracker.IsSpare(s.Group, s.Name) {
			continue
		}
		pending[s.Group] += m.deps.Standbys.EstimateSamples(s, m.deps.Tracker.SamplesPerByte(s.Group, s.Name))
	}
	return pending
}
