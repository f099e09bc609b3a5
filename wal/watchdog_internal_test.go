package wal

import (
	"testing"
	"time"
)

// The process was suspended during a write. When it goes on, it does not take this pause for a hanging disk.
func TestSuspendedProcessIsNotFatal(t *testing.T) {
	told := 0
	w := newWatchdog(time.Hour, newFailure(func(error) { told++ }))
	start := func() {
		w.start()
		w.began = w.began.Add(-time.Hour) // suspended now, no tick came meanwhile
	}
	for range 3 * watchdogTicks {
		start()
		w.checkWrite()
		w.stop()
		w.checkWrite() // a tick that was already due when the write ended
	}
	w.start()
	for range 3 * watchdogTicks {
		w.checkWrite() // ticks that come too early do not count
	}
	start()
	defer w.stop()
	for tick := 1; tick <= 2*watchdogTicks; tick++ {
		w.checkWrite()
		if (told > 0) != (tick >= watchdogTicks) || told > 1 {
			t.Errorf("after %d ticks in one write Fatal was called %d times", tick, told)
		}
	}
}
