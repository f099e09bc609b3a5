package fsm

import (
	"math"
	"time"
)

// RecentStart returns the index from which to read the log to get all batches of the most recent span of time. It is
// the index of a batch at least that much older than the newest one, or else of the oldest batch whose time is known.
// The log may already have deleted that entry. If there is no batch, the result is above the applied index.
func (f *FSM) RecentStart(span time.Duration) uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return min(f.state.marks.marginStart(span, math.MaxUint64), f.state.applied+1)
}
