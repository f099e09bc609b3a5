package fsm

import (
	"math"
	"time"
)

// RecentStart returns the index from which to read the last span of the log: a batch that is at least span older than
// the newest one, or else the oldest batch whose time the state remembers. The log may already have deleted that entry.
// If there is no batch, the result is above the applied index.
func (f *FSM) RecentStart(span time.Duration) uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return min(f.state.marks.marginStart(span, math.MaxUint64), f.state.applied+1)
}
