package admission

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
)

// dropOldest drops the oldest part of the log if that can give all full nodes room again. It stops at the lowest cursor
// of the destinations with `when_full: reject`, which must lose nothing. last describes the previous drop.
func (l *Limiter) dropOldest(ctx context.Context, members []cluster.NodeStatus, last *lastDrop, now time.Time) {
	if len(fullMembers(members)) == 0 {
		return
	}
	limit := uint64(math.MaxUint64)
	for _, d := range l.deps.State.Destinations() {
		d = d.WithoutReplay()
		if lowest, _, _ := d.LowestCursor(); !l.deps.Config().DropsOldest(d.Name) {
			limit = min(limit, lowest.Cursor)
		}
	}
	log := l.deps.Log.Info()
	if !wouldDropHelp(members, log.Bytes-l.deps.Log.BytesAfter(limit), last.applied) {
		return
	}
	if last.allowsNextDrop(log.FirstIndex, now) {
		l.makeRoom(ctx, limit)
		last.applied = l.deps.State.Applied()
	}
}

// wouldDropHelp reports whether dropping up to droppable bytes can end the shortage of all full nodes. Writes resume
// only then. The nodes must also have acted on the previous drop, at the index dropped, which may have been enough.
func wouldDropHelp(members []cluster.NodeStatus, droppable int64, dropped uint64) bool {
	return !slices.ContainsFunc(fullMembers(members), func(m cluster.NodeStatus) bool {
		room := m.Info.Room
		if room == nil {
			return false // it has not been polled yet
		}
		if health := m.Health(); !health.HasCaughtUp || !health.HasRoom {
			return true
		}
		return room.Shortfall > droppable || room.Compacted < dropped
	})
}

// dropPatience is how long dropOldest waits for a compaction to free the space of the last drop.
const dropPatience = 3 * compactionInterval

// lastDrop describes the last time that batches were dropped because the log was full.
type lastDrop struct {
	first   uint64 // first index of the log at that time
	at      time.Time
	applied uint64 // an index at which the drop was applied
}

// allowsNextDrop reports whether batches may be dropped again, and if so, records that as the last drop. first is the
// log's first index, which changes with a compaction. Dropped batches free space only when the log is compacted, so the
// next drop waits for that. A compaction needs a snapshot, which may come much later. So after dropPatience, batches
// are dropped again in any case.
func (d *lastDrop) allowsNextDrop(first uint64, now time.Time) bool {
	if first == d.first && now.Sub(d.at) < dropPatience {
		return false
	}
	d.first = first
	d.at = now
	return true
}
