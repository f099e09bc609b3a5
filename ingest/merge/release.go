package merge

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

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
	for _, s := range buffered {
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
