package plan

import "math/bits"

// lastTasks is a hash table from a series' hash to the number of the last task that contains the series. At a large
// site it is accessed twice for every sample that the planner decodes. A Go map would take twice as long, because it
// hashes the hashes again and cannot shrink.
type lastTasks struct {
	slots []lastTask // by linear probing; the length is a power of two
	used  int
}

type lastTask struct {
	key    uint64 // never zero, which marks a free slot
	number uint32
}

// slotOf looks up a series' hash in the table by linear probing. It returns the series' slot, or the free slot where it
// belongs, and the key to store there: the hash with its top bit set, because zero marks a free slot. l.slots must not
// be empty.
func (l *lastTasks) slotOf(hash uint64) (slot *lastTask, key uint64) {
	key = hash | 1<<63
	mask := uint64(len(l.slots) - 1)
	i := key & mask
	for l.slots[i].key != key && l.slots[i].key != 0 {
		i = (i + 1) & mask
	}
	return &l.slots[i], key
}

// find returns the number of a series' last task. makeRoom must have been called first.
func (l *lastTasks) find(hash uint64) (number uint32, isKnown bool) {
	slot, _ := l.slotOf(hash)
	return slot.number, slot.key != 0
}

// set records the last task of a series. makeRoom must have made room for it.
func (l *lastTasks) set(hash uint64, number uint32) {
	slot, key := l.slotOf(hash)
	if slot.key == 0 {
		l.used++
	}
	*slot = lastTask{key, number}
}

// makeRoom ensures that the given number of series can be added. When it rebuilds the table, it drops the series whose
// last task is not in open.
func (l *lastTasks) makeRoom(series int, open map[uint32]*task) {
	if 4*(l.used+series) <= 3*len(l.slots) {
		return
	}
	kept := l.slots[:0]
	for _, slot := range l.slots {
		if slot.key != 0 && open[slot.number] != nil {
			kept = append(kept, slot)
		}
	}
	*l = lastTasks{slots: make([]lastTask, 1<<bits.Len(uint(2*(len(kept)+series))))}
	for _, slot := range kept {
		l.set(slot.key, slot.number)
	}
}

// reset forgets all series, and gives back the memory of a large backlog.
func (l *lastTasks) reset() {
	const keptMax = 1 << 17
	switch {
	case len(l.slots) > keptMax:
		l.slots = nil
	case l.used > 0:
		clear(l.slots)
	}
	l.used = 0
}
