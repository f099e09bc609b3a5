package fsm

import (
	"sort"
	"time"
)

// OldestBacklog returns how far the slowest destination is behind, in log entries and in time. Replays, which send
// delivered entries again, do not count. age is the time between the oldest undelivered batch and the newest batch. The
// state records the time of only about one batch per second (marks), and only for the last MarginMax. So age may be up
// to a second too short, and is capped at about MarginMax.
func (f *FSM) OldestBacklog() (entries uint64, age time.Duration) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	cursor, m := f.state.lowestLiveCursor(), &f.state.marks
	if i := sort.Search(len(m.list), func(i int) bool { return m.list[i].index > cursor }); i < len(m.list) {
		age = time.Duration(m.clock-m.list[i].time) * time.Millisecond
	}
	return f.state.applied - cursor, age
}
