package fill

import (
	"math"
	"sync/atomic"
	"unsafe"

	"github.com/highlander-io/highlander/ingest/offheap"
)

// Memory limits the memory of all tables of a node together. It is safe for concurrent use.
type Memory struct{ max, used atomic.Int64 }

// SetMax sets the limit in bytes. Tables that are larger already do not shrink.
func (m *Memory) SetMax(bytes int64) { m.max.Store(bytes) }

// Used returns the bytes that all tables take.
func (m *Memory) Used() int64 { return m.used.Load() }

// Reserve reserves memory for work other than the tables, and reports whether there was room. It leaves a sixteenth of
// the limit to the tables, because live fills have priority.
func (m *Memory) Reserve(bytes int64) (hasRoom bool) {
	limit := m.max.Load()
	return m.take(bytes, limit-limit/16)
}

// Release gives back what Reserve has taken.
func (m *Memory) Release(bytes int64) { m.used.Add(-bytes) }

// take adds bytes to the used memory, unless that would exceed limit. Negative bytes give memory back, which always
// succeeds.
func (m *Memory) take(bytes, limit int64) (hasRoom bool) {
	used := m.used.Add(bytes)
	if bytes > 0 && used > limit {
		m.used.Add(-bytes)
		return false
	}
	return true
}

const (
	rowBytes    = int64(unsafe.Sizeof(row{})) + indexPerRow*4
	heldBytes   = int64(unsafe.Sizeof(held{}))
	scrapeBytes = int64(unsafe.Sizeof(scrape{})) + 24 // with its entry in targets.byMoment
	targetBytes = 592                                 // with its job and instance, two sources, and its entries in the maps of targets
	metricBytes = int64(unsafe.Sizeof(metric{})) + 48 // with its entry in metrics.byName
	labelBytes  = 8
)

// charge adds bytes to the table's memory, or gives them back if they are negative. It reports whether there was room.
func (t *Table) charge(bytes int64) bool {
	limit := t.memory.max.Load()
	if t.mayOverdraw { // acknowledged samples are being restored, and must not be lost
		limit = math.MaxInt64
	}
	hasRoom := t.memory.take(bytes, limit)
	if !hasRoom {
		t.full = true
		return false
	}
	t.charged += bytes
	return true
}

// grow makes room for more items in a full list, if there is memory. Large lists grow by an eighth, because append
// would leave too much of them unused.
func grow[T row | held](t *Table, list *[]T, itemBytes int64) bool {
	size := cap(*list)
	more := max(16, min(size, 4096), size/8)
	hasRoom := t.charge(int64(more) * itemBytes)
	if !hasRoom {
		return false
	}
	*list = offheap.Resize(t.mapped, *list, size+more)
	return true
}

// IsFull reports whether the table has recently left out series or samples for lack of memory. Those are not filled.
func (t *Table) IsFull() bool { return t.full || t.wasFull }

// Close gives the table's memory back. The table must not be used afterwards.
func (t *Table) Close() {
	t.charge(-t.charged)
	t.rows = nil
	t.index = index{}
	t.held = heldSamples{}
	t.mapped.FreeAll()
}
