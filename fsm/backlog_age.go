package fsm

import (
	"sort"
	"time"
)

// OldestBacklog returns how far the slowest cursor is behind, in entries and in time. age is the time between the
// oldest undelivered batch and the newest batch. It may be up to a second too short, and is capped at about MarginMax.
// The cursors of replays do not count.
func (f *FSM) OldestBacklog() (entries uint64, age time.Duration) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	cursor, m := f.state.lowestLiveCursor(), &f.state.marks
	if i := sort.Search(len(m.list), func(i int) bool { return m.list[i].index > cursor }); i < len(m.list) {
		age = time.Duration(m.clock-m.list[i].time) * time.Millisecond
	}
	return f.state.applied - cursor, age
}
