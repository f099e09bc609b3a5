package fill

import (
	"math"
	"sync/atomic"
	"time"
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
	targetBytes = 600                                 // with its job and instance, two sources, and its entries in the maps of targets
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

const (
	// ExpireInterval is how often Expire should be called.
	ExpireInterval = time.Minute
	// A series is forgotten after this many calls of Expire without a sample.
	idleMax      = 15
	idleMaxEnded = 3
	// rowsPerStep is how many rows one call visits. Requests are handled between calls.
	rowsPerStep = 32 << 10
)

// expiry tracks the progress of Expire.
type expiry struct {
	phase   expiryPhase
	next    int // position in rows
	expired int // number of rows
	kept    int // the rows before this position are in their final place, and those from there up to next are vacant
}

type expiryPhase uint8

const (
	notBegun expiryPhase = iota
	ageing
	compacting
	reindexing
)

// vacantRow marks a position from which a row has been moved or removed. It is not in the index, and has no samples
// that a pass over the rows could find.
var vacantRow = row{last: never, seen: never, idle: idleMax + 2}

// isVacant reports whether a row is only a placeholder that Expire has left where it moved or removed a series.
func (r *row) isVacant() bool { return r.idle == vacantRow.idle }

// isExpired reports whether a series has had no sample for so many runs of Expire that its row may be removed. A series
// that has ended expires sooner, and one with held samples never does.
func (r *row) isExpired() bool {
	switch {
	case r.held != 0:
		return false
	case r.has(isEnded):
		return r.idle > idleMaxEnded
	}
	return r.idle > idleMax
}

// Expire forgets the series that no source has sent for a while. It removes them only when there are enough to justify
// moving the other rows. If isDone is false, the caller must call it again. The table may be used in between.
func (t *Table) Expire() (isDone bool) { return t.ExpireAfter(ExpireInterval) }

// ExpireAfter does the next step of forgetting the series that no source has sent for a while. passed is the time since
// the previous run, and the series that were sent in that time are kept. A run ages all rows, removes the expired ones
// if there are enough, and completes the index. Each call handles a limited number of rows, so the caller must call
// again until isDone is true.
func (t *Table) ExpireAfter(passed time.Duration) (isDone bool) {
	e := &t.expiry
	if e.phase == notBegun {
		t.beginPeriod()
	}
	if e.phase == ageing {
		if hasAged := t.ageRows(uint8(min(max(passed/ExpireInterval, 1), idleMax))); hasAged {
			t.ageTargets()
		}
	}
	if e.phase == compacting {
		t.continueCompaction()
	}
	if e.phase == reindexing {
		if isIndexed := t.continueIndex(rowsPerStep); isIndexed {
			e.phase = notBegun
		}
	}
	return e.phase == notBegun
}

// beginPeriod starts a run of Expire. It ages everything except the rows and targets, which later steps visit, and
// resets what those steps collect for each target.
func (t *Table) beginPeriod() {
	t.wasFull = t.full
	t.full = false
	t.periods++
	t.longestScrape -= t.longestScrape / 8
	t.agePostponed()
	t.ageMetrics()
	t.reviewAddresses()
	t.endWithheldPeriod()
	for i := range t.targets.list {
		t.targets.list[i].oldestHeld = forever
		t.targets.list[i].isUsed = false
	}
	t.expiry = expiry{phase: ageing}
}

// ageRows ages the next rowsPerStep rows by the given number of ExpireIntervals, and reports whether all rows are done.
// It also counts the expired rows, lets old falls of counters fade, and finds each target's oldest held sample.
func (t *Table) ageRows(intervals uint8) (isDone bool) {
	e := &t.expiry
	for end := min(len(t.rows), e.next+rowsPerStep); e.next < end; e.next++ {
		r := &t.rows[e.next]
		if r.idle == 0 { // it may have been sent a moment ago
			r.idle = 1
		} else {
			r.idle = min(r.idle+intervals, idleMax+1)
		}
		if r.isExpired() {
			e.expired++
		}
		if r.falls > 0 && t.periods%fallMemory == 0 { // otherwise rare resets would turn every counter into a gauge
			r.falls--
		}
		if r.held != 0 { // the scrapes around a held sample must not be forgotten
			g := t.targetOf(r)
			g.oldestHeld = min(g.oldestHeld, t.held.oldest(r).time)
		}
	}
	return e.next == len(t.rows)
}

// ageTargets follows ageRows. It forgets old scrapes, frees unused room for held samples, and chooses the next phase of
// Expire. The rows are compacted only if more than a sixteenth have expired, or if some have and memory is short.
func (t *Table) ageTargets() {
	for i := range t.targets.list {
		t.forgetOldScrapes(&t.targets.list[i], t.targets.list[i].oldestHeld)
	}
	t.targets.indexMoments()
	hasSpareHeld := len(t.held.samples) > 2*t.held.count+len(t.rows)
	if hasSpareHeld { // the list has grown during an outage
		t.compactHeld()
	}
	if expired := t.expiry.expired; expired > len(t.rows)/16 || expired > 0 && t.wasFull {
		t.expiry = expiry{phase: compacting}
	} else {
		t.expiry = expiry{phase: reindexing} // the rows may have grown lately
	}
}

// continueCompaction does the next step of removing the expired rows. Moving a row changes its slot in the index, so an
// index that is being rebuilt is completed first.
func (t *Table) continueCompaction() {
	if isIndexed := t.continueIndex(rowsPerStep); !isIndexed { // rows can move only within one index
		return
	}
	if isCompact := t.compactRows(); isCompact {
		t.endCompaction()
	}
}

// compactRows removes expired rows, and moves the others up, so that they keep their order. Each call handles
// rowsPerStep rows. The log still has the samples of a removed series, so unknownUpTo is raised to keep older samples
// from being filled if the series returns.
func (t *Table) compactRows() (isDone bool) {
	e := &t.expiry
	for end := min(len(t.rows), e.next+rowsPerStep); e.next < end; e.next++ {
		r := &t.rows[e.next]
		if r.isExpired() {
			t.unknownUpTo = max(t.unknownUpTo, r.last)
			t.removeFromIndex(e.next)
			*r = vacantRow
			continue
		}
		t.targetOf(r).isUsed = true
		if e.kept < e.next { // an earlier row was removed, so this one moves up
			t.index.slots[t.slotOf(e.next)] = slotValue(t.index.slots, r.hash, e.kept)
			t.rows[e.kept] = *r
			*r = vacantRow
		}
		e.kept++
	}
	return e.next == len(t.rows)
}

// endCompaction removes the vacant rows at the end and the targets without series, and frees the spare capacity. Rows
// have moved, so Release starts its pass again.
func (t *Table) endCompaction() {
	t.rows = t.rows[:t.expiry.kept]
	t.sweepAt = 0
	t.removeUnusedTargets()
	t.targets.indexMoments()
	// Some spare rows stay, so that the new index is complete before the rows have to grow again.
	if capacity := len(t.rows) + len(t.rows)/indexedPerNewRow; capacity < cap(t.rows) {
		t.charge(int64(capacity-cap(t.rows)) * rowBytes)
		t.rows = offheap.Resize(t.mapped, t.rows, capacity)
		t.beginIndex()
	}
	t.expiry.phase = reindexing
}

// compactHeld frees the memory that held samples needed temporarily, as after an outage. It copies the samples that are
// still held into a new list that is just large enough, points each row to its copies, frees the old list, and deducts
// the difference from the memory in use. The samples of a series are linked by their positions in the list, so all are
// moved in one pass over the rows, and not in steps like the rest of Expire.
func (t *Table) compactHeld() {
	samples := offheap.Make[held](t.mapped, 1, t.held.count+1)
	for i := 0; i < len(t.rows) && len(samples) <= t.held.count; i++ {
		if r := &t.rows[i]; r.held != 0 {
			samples = t.held.appendRing(samples, r.held)
			r.held = uint32(len(samples) - 1)
		}
	}
	bytes := int64(cap(samples)-cap(t.held.samples)) * heldBytes
	t.memory.used.Add(bytes)
	t.charged += bytes
	offheap.Free(t.mapped, t.held.samples)
	t.held.samples = samples
	t.held.free = 0
}

// appendRing appends the held samples of one series to dst, as a ring whose newest sample is the last one. newest is
// the position of the series' newest sample in h.samples. The copies are linked by their positions in dst.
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
