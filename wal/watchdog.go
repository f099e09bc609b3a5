package wal

import (
	"fmt"
	"sync"
	"time"
)

// stallTimeout is how long StoreLogs, DeleteRange or Room may take before the disk counts as hanging.
const stallTimeout = 5 * time.Second

// watchdogTicks is how many times in a row the watchdog must find the same write unfinished. One long timer would also go off in a process
// that was merely suspended for a while.
const watchdogTicks = 5

// watchdog reports a failure when a write takes too long. Heartbeats need no disk, so a leader with a hanging disk would otherwise lead for
// ever.
type watchdog struct {
	after   time.Duration
	failure *failure
	mayWait func() bool // see Options.MayWaitForDisk; may be nil

	mu      sync.Mutex
	timer   *time.Timer
	writing bool
	began   time.Time
	ticks   int // how often the timer has fired during this write; one time may belong to the write before
}

func newWatchdog(after time.Duration, f *failure) *watchdog {
	w := &watchdog{after: after, failure: f}
	w.timer = time.AfterFunc(after, w.checkWrite)
	w.timer.Stop()
	return w
}

func (w *watchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing, w.began, w.ticks = true, time.Now(), 0
	w.timer.Reset(w.after / watchdogTicks)
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing = false
	w.timer.Stop()
}

func (w *watchdog) checkWrite() {
	w.mu.Lock()
	w.ticks++
	hangs := w.writing && w.ticks >= watchdogTicks && time.Since(w.began) >= w.after
	if w.writing {
		w.timer.Reset(w.after / watchdogTicks) // the answer of mayWait can change while the write hangs
	}
	w.mu.Unlock()
	if hangs && (w.mayWait == nil || !w.mayWait()) {
		_ = w.failure.recordError(fmt.Errorf("wal: a write did not finish within %s: the disk hangs", w.after))
	}
}

// Stalled returns how long the write that is under way has been waiting for the disk, in whole seconds. The time in
// which the process was suspended does not count.
func (w *WAL) Stalled() time.Duration { return w.watchdog.stalled() }

func (w *watchdog) stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.writing {
		return 0
	}
	return time.Duration(w.ticks) * w.after / watchdogTicks
}
