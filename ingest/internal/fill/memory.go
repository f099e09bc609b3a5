package fill

import (
	"slices"
	"sync/atomic"
	"time"
	"unsafe"
)

// Memory limits the memory of all tables of a node together. It is safe for concurrent use.
type Memory struct{ max, used atomic.Int64 }

// SetMax sets the limit in bytes. Tables that are larger already do not shrink.
func (m *Memory) SetMax(bytes int64) { m.max.Store(bytes) }

// Used returns the bytes that all tables take.
func (m *Memory) Used() int64 { return m.used.Load() }

const (
	rowBytes    = int64(unsafe.Sizeof(row{})) + indexPerRow*4
	heldBytes   = int64(unsafe.Sizeof(held{}))
	scrapeBytes = int64(unsafe.Sizeof(scrape{})) + 24 // with its entry in targets.byMoment
	targetBytes = 320                                 // with its job, two sources, and its entry in targets.byAddress
	labelBytes  = 8
)

// charge adds bytes to the table's memory, or gives them back if they are negative. It says whether there was room.
func (t *Table) charge(bytes int64) bool {
	if t.memory.used.Add(bytes) > t.memory.max.Load() && bytes > 0 {
		t.memory.used.Add(-bytes)
		t.full = true
		return false
	}
	t.charged += bytes
	return true
}

// grow makes room for more items in a full list, if there is memory. Large lists grow by an eighth, because append
// would leave too much of them unused.
func grow[T listItem](t *Table, list *[]T, itemBytes int64) bool {
	size := cap(*list)
	more := max(16, min(size, 4096), size/8)
	if !t.charge(int64(more) * itemBytes) {
		return false
	}
	*list = enlargeList(t.mapped, *list, size+more)
	return true
}

// IsFull says whether the table has lately left out series or samples for lack of memory. Those are not filled.
func (t *Table) IsFull() bool { return t.full || t.wasFull }

// Close gives the table's memory back. The table must not be used afterwards.
func (t *Table) Close() {
	t.charge(-t.charged)
	t.rows, t.index, t.held = nil, nil, heldSamples{}
	t.mapped.freeAll()
}

const (
	// ExpireInterval is how often Expire should be called.
	ExpireInterval = time.Minute
	// A series is forgotten after so many calls of Expire without a sample.
	idleMax, idleMaxEnded = 15, 3
)

func (r *row) isExpired() bool {
	return r.held == 0 && (r.idle > idleMax || r.idle > idleMaxEnded && r.has(isEnded))
}

// Expire forgets the series that no source has sent for a while. It leaves them until they are worth a copy of the table.
func (t *Table) Expire() {
	t.wasFull, t.full, t.periods = t.full, false, t.periods+1
	t.ageOwn()
	expired, oldestHeld := 0, slices.Repeat([]int64{forever}, len(t.targets.list))
	for i := range t.rows {
		r := &t.rows[i]
		if r.idle = min(r.idle, idleMax) + 1; r.isExpired() {
			expired++
		}
		if r.falls > 0 && t.periods%fallMemory == 0 {
			r.falls--
		}
		if r.held != 0 {
			oldestHeld[r.target] = min(oldestHeld[r.target], t.held.oldest(r).time)
		}
	}
	for i := range t.targets.list {
		t.forgetOldScrapes(&t.targets.list[i], oldestHeld[i])
	}
	hasSpareHeld := len(t.held.samples) > 2*t.held.count+len(t.rows)
	if expired > len(t.rows)/16 || expired > 0 && t.wasFull || hasSpareHeld {
		t.compact(len(t.rows) - expired)
	}
	t.targets.indexMoments()
}

// compact copies the rows that have not expired, with their targets and held samples.
func (t *Table) compact(remaining int) {
	rows, samples := newList[row](t.mapped, 0, remaining), newList[held](t.mapped, 1, t.held.count+1)
	var kept targets
	positions := make([]uint32, len(t.targets.list)) // in kept, plus one
	for _, r := range t.rows {
		if r.isExpired() {
			t.unknownUpTo = max(t.unknownUpTo, r.last)
			continue
		}
		if positions[r.target] == 0 {
			positions[r.target] = kept.add(t.targets.list[r.target]) + 1
		}
		r.target = positions[r.target] - 1
		if r.held != 0 {
			samples = t.held.appendRing(samples, r.held)
			r.held = uint32(len(samples) - 1)
		}
		rows = append(rows, r)
	}
	freeList(t.mapped, t.rows)
	freeList(t.mapped, t.held.samples)
	t.rows, t.targets, t.held.samples, t.held.free, t.sweepAt = rows, kept, samples, 0, 0
	t.buildIndex()
	bytes := int64(cap(rows))*rowBytes + int64(cap(samples))*heldBytes + t.own.bytes
	for i := range kept.list {
		bytes += targetBytes + int64(cap(kept.list[i].scrapes))*scrapeBytes + int64(len(kept.list[i].labels))*labelBytes
	}
	t.memory.used.Add(bytes - t.charged)
	t.charged = bytes
}

// appendRing appends the held samples of one series to dst, as a ring whose newest sample is the last one.
func (h *heldSamples) appendRing(dst []held, newest uint32) []held {
	first := uint32(len(dst))
	for at, isLast := newest, false; !isLast; isLast = at == newest {
		at = h.samples[at].next
		s := h.samples[at]
		s.next = uint32(len(dst) + 1)
		dst = append(dst, s)
	}
	dst[len(dst)-1].next = first
	return dst
}
