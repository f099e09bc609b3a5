package wire

import "github.com/zeebo/xxh3"

// slot is one series of a Regrouper's result. Its head has the labels and all other fields that do not repeat.
type slot struct {
	key     xxh3.Uint128 // of the labels
	hash    uint64       // Request.WrittenHash
	shape   uint64       // a series gets a new slot when its kind of samples or the rest of its head changes
	items   itemList
	samples uint32
	// isReplaced says that the series has a later slot.
	isReplaced bool
}

// slotBytes is the size of a slot with its part of the index.
const slotBytes = 80

// paged is a list that grows without being copied, which would take twice its memory.
type paged[T slot | itemBlock] struct {
	pages [][]T
	len   int
}

const pageLength = 1 << 10

// at returns element n of the list, which is stored in pages of pageLength elements.
func (p *paged[T]) at(n int) *T { return &p.pages[uint(n)/pageLength][uint(n)%pageLength] }

// add appends an element to the list, and returns its number. The list grows by pages, so that it is never copied as a
// whole. Pointers to other elements are no longer valid, because the first page may move.
func (p *paged[T]) add(element T) int {
	page := p.len / pageLength
	if page == len(p.pages) {
		p.pages = append(p.pages, make([]T, 0, min(page, 1)*pageLength)) // the first page grows: most groups are small
	}
	p.pages[page] = append(p.pages[page], element)
	p.len++
	return p.len - 1
}

// slotTable finds the latest slot of a series. A map would keep each key a second time.
type slotTable struct {
	paged[slot]
	index []uint32 // numbers of slots, counted from 1, by linear probing; its length is a power of two
	next  int      // the slot after the last one that was found
}

// find returns the slot that collects the samples of the series whose labels hash to key, or nil if the series is new.
// If the series has several slots, it returns the latest.
func (t *slotTable) find(key xxh3.Uint128) *slot {
	if t.len == 0 {
		return nil
	}
	// A scrape lists its series in the same order as the previous one. Trying the next slot first saves two CPU cache
	// misses.
	n := t.next
	if n >= t.len || t.at(n).key != key || t.at(n).isReplaced {
		n = int(*t.placeOf(key)) - 1
	}
	if n < 0 {
		return nil
	}
	t.next = n + 1
	return t.at(n)
}

// placeOf returns the element of the hash index for the series whose labels hash to key. It has the number of the
// series' record (slot), counted from 1. If the series is new, it is the free element (0) where that number belongs.
func (t *slotTable) placeOf(key xxh3.Uint128) *uint32 {
	mask := uint64(len(t.index) - 1)
	i := key.Hi & mask
	for t.index[i] != 0 && t.at(int(t.index[i])-1).key != key {
		i = (i + 1) & mask
	}
	return &t.index[i]
}

// insert adds a slot, the record that collects the samples of one output series, and returns it. An earlier slot with
// the same labels (key) keeps its samples, but find no longer returns it. The hash index doubles when it is two thirds
// full.
func (t *slotTable) insert(s slot) *slot {
	if 3*t.len >= 2*len(t.index) {
		t.index = make([]uint32, max(2*len(t.index), 8))
		for n := range t.len {
			*t.placeOf(t.at(n).key) = uint32(n + 1)
		}
	}
	place := t.placeOf(s.key)
	if *place != 0 {
		t.at(int(*place) - 1).isReplaced = true
	}
	n := t.add(s)
	*place = uint32(n + 1)
	return t.at(n)
}
