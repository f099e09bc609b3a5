package wal

import (
	"slices"
	"sync"
	"time"
)

const (
	// syncsRemembered is the number of syncs from which the median is taken, so that a single slow sync has no effect.
	syncsRemembered = 9
	// syncMemory is how long after the last sync the median is still reported.
	syncMemory = 5 * time.Minute
)

// syncTimes remembers how long the last syncs of group commits took.
type syncTimes struct {
	mu    sync.Mutex
	took  [syncsRemembered]time.Duration
	next  int
	ended time.Time // end of the last sync
}

// add records the duration of a sync that has just ended, replacing the oldest one.
func (s *syncTimes) add(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.took[s.next], s.next, s.ended = took, (s.next+1)%syncsRemembered, time.Now()
}

// SyncTime returns the median duration of the last syncs of group commits, or 0 if the log has been idle for minutes.
func (w *WAL) SyncTime() time.Duration {
	w.syncs.mu.Lock()
	defer w.syncs.mu.Unlock()
	if time.Since(w.syncs.ended) > syncMemory {
		return 0
	}
	sorted := w.syncs.took
	slices.Sort(sorted[:])
	return sorted[syncsRemembered/2]
}
