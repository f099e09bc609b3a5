package traffic

import (
	"context"
	"sync"
	"time"
)

const (
	// keepFor is the minimum time for which a reading is reused.
	keepFor = 10 * time.Second
	// For open pages and scripts, a reading is reused for restFactor times as long as it took to make, so that they use
	// at most 4% of a core.
	restFactor = 24
	// showFor is how much longer it is kept, for a page to show while the next one is made.
	showFor = time.Minute
)

// readings has the last reading of a Meter, and the one that is being made.
type readings struct {
	mu       sync.Mutex
	last     *reading
	ended    time.Time
	rest     time.Duration
	running  chan struct{} // closed when the next reading is there; nil if none is being made
	progress float64
}

// await returns a sufficiently recent reading and a progress of 1, and starts a new reading if necessary. If ctx is
// done first, it returns the previous reading or nil, with a progress below 1, and the reading continues in the
// background. wantsFresh limits the age to keepFor; it is for interactive commands, which run rarely.
func (m *Meter) await(ctx context.Context, wantsFresh bool) (r *reading, progress float64) {
	now := m.Now()
	// The log has had no batch within the period. Its recent part would still end with the last batch, however old that
	// is.
	if now.Sub(time.UnixMilli(m.State.LogClock())) >= period {
		return &reading{at: now, span: period}, 1
	}
	s := &m.readings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isRecent(wantsFresh) {
		return s.last, 1
	}
	if s.running == nil {
		s.running = make(chan struct{})
		s.progress = 0
		go m.refresh(now)
	}
	running := s.running
	s.mu.Unlock()
	select {
	case <-running:
	case <-ctx.Done():
	}
	s.mu.Lock()
	if s.running == running {
		return s.last, min(s.progress, 0.99)
	}
	return s.last, 1
}

// isRecent reports whether the last reading can be reused. Any reading can be reused for keepFor. Unless wantsFresh is
// set, it can also be reused for s.rest, which is longer if the reading took long to make. An empty reading is never
// reused. s.mu must be held.
func (s *readings) isRecent(wantsFresh bool) bool {
	if s.last == nil || s.last.total.samples == 0 {
		return false
	}
	age := time.Since(s.ended)
	return age < keepFor || age < s.rest && !wantsFresh
}

// refresh makes a new reading, publishes it, and wakes the callers of await. The longer that took, the longer the
// reading is reused.
func (m *Meter) refresh(now time.Time) {
	s, began := &m.readings, time.Now()
	r := m.read(now, func(progress float64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.progress = progress
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = r
	s.ended = time.Now()
	s.rest = restFactor * s.ended.Sub(began)
	close(s.running)
	s.running = nil
	time.AfterFunc(s.rest+showFor, s.forgetIfOld)
}

// forgetIfOld frees the memory of the last reading, unless a newer one has replaced it since the timer was set.
func (s *readings) forgetIfOld() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.ended) >= s.rest+showFor {
		s.last = nil
	}
}
