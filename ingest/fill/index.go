package fill

import (
	"math/bits"

	"github.com/highlander-io/highlander/ingest/offheap"
)

// index finds the row of a series by its hash. When the capacity of the rows changes, the index is rebuilt a few rows
// at a time, so that no request has to wait while millions of rows are reinserted.
type index struct {
	// Both use open addressing. Each value is 0, or made by slotValue.
	slots []uint32
	old   []uint32 // nil, or the previous slots, which still index the rows from next up to until
	next  int
	until int
}

const (
	indexPerRow = 2 // so a new index is at most half full
	// indexedPerNewRow is how many rows are moved to a new index for each added row. It is enough to finish the index
	// before the rows are full again.
	indexedPerNewRow = 16
)

// isTooSmallFor reports whether the given number of rows would fill more than two thirds of the slots. An index lasts
// for two steps of growth, because reinserting all rows is most of the cost of a new series.
func (x *index) isTooSmallFor(rows int) bool { return 3*rows > 2*len(x.slots) }

// firstProbe returns the slot at which the search for a hash starts. The multiplication maps the hash onto the slots
// without a division.
func firstProbe(slots []uint32, hash uint64) int {
	at, _ := bits.Mul64(hash, uint64(len(slots)))
	return int(at)
}

// nextProbe returns the slot of the index that a search tries after slot p. It wraps around at the end.
func nextProbe(slots []uint32, p int) int {
	if p+1 == len(slots) {
		return 0
	}
	return p + 1
}

// positionMask returns the mask for the lower bits of an index slot, which hold a row's position plus one; 0 marks an
// empty slot. There are fewer rows than slots, so the bits that can hold len(slots) are enough.
func positionMask(slots []uint32) uint32 { return 1<<bits.Len(uint(len(slots))) - 1 }

// slotValue returns the content of the index slot for the row at position at: the position plus one in the lower bits,
// and bits of the series' hash in the spare upper bits. A search can then pass the slots of other series without
// reading their rows, each of which would be a cache miss.
func slotValue(slots []uint32, hash uint64, at int) uint32 {
	return uint32(hash)&^positionMask(slots) | uint32(at+1)
}

// positionIn returns the position of the row to which index slot p points, or -1 if the slot is empty.
func positionIn(slots []uint32, p int) int { return int(slots[p]&positionMask(slots)) - 1 }

// lookUp returns the position of the row with this series hash, or -1. While the index is being rebuilt, some rows are
// only in the old index, so it searches both.
func (t *Table) lookUp(hash uint64) int {
	at := t.lookUpIn(t.index.slots, hash)
	if at < 0 {
		return t.lookUpIn(t.index.old, hash)
	}
	return at
}

// lookUpIn returns the position of a series' row according to one list of slots, or -1. It reads a row only if the hash
// bits in the slot match.
func (t *Table) lookUpIn(slots []uint32, hash uint64) int {
	if len(slots) == 0 {
		return -1
	}
	for p := firstProbe(slots, hash); slots[p] != 0; p = nextProbe(slots, p) {
		at := positionIn(slots, p)
		if slots[p] == slotValue(slots, hash, at) && t.rows[at].hash == hash {
			return at
		}
	}
	return -1
}

// addToIndex puts the row at a position into the first empty slot for its hash. The index must have room.
func (t *Table) addToIndex(at int) {
	slots := t.index.slots
	p := firstProbe(slots, t.rows[at].hash)
	for slots[p] != 0 {
		p = nextProbe(slots, p)
	}
	slots[p] = slotValue(slots, t.rows[at].hash, at)
}

// beginIndex starts a new index for the present capacity of the rows. It first completes an index that is still being
// built, because only one old index is kept.
func (t *Table) beginIndex() {
	t.continueIndex(len(t.rows))
	size := indexPerRow * cap(t.rows)
	t.index = index{slots: offheap.Make[uint32](t.mapped, size, size), old: t.index.slots, until: len(t.rows)}
}

// continueIndex inserts up to the given number of rows into the new index, and reports whether the index is complete.
func (t *Table) continueIndex(rows int) (isDone bool) {
	x := &t.index
	if x.old == nil { // no rebuild is under way
		return true
	}
	for end := min(x.until, x.next+rows); x.next < end; x.next++ {
		if !t.rows[x.next].isVacant() { // Expire has removed the series of a vacant row
			t.addToIndex(x.next)
		}
	}
	if x.next < x.until {
		return false
	}
	offheap.Free(t.mapped, x.old)
	x.old = nil
	return true
}

// slotOf returns the slot of the hash index that points to the row at position at. The index must not be in the middle
// of a rebuild, or the search may never end.
func (t *Table) slotOf(at int) int {
	slots := t.index.slots
	p := firstProbe(slots, t.rows[at].hash)
	for positionIn(slots, p) != at {
		p = nextProbe(slots, p)
	}
	return p
}

// removeFromIndex removes the row at position at from the hash index. The index uses linear probing, and a search stops
// at the first empty slot. So each later entry whose search passes the emptied slot is moved back into it.
func (t *Table) removeFromIndex(at int) {
	slots := t.index.slots
	empty := t.slotOf(at)
	distance := func(from, to int) int { return (to - from + len(slots)) % len(slots) }
	for p := nextProbe(slots, empty); slots[p] != 0; p = nextProbe(slots, p) {
		// An entry whose search starts after the empty slot must stay, or it would not be found.
		if first := firstProbe(slots, t.rows[positionIn(slots, p)].hash); distance(first, p) >= distance(empty, p) {
			slots[empty] = slots[p]
			empty = p
		}
	}
	slots[empty] = 0
}
