package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// cpuSeconds returns the CPU time, user and system, that running processes have used so far.
func cpuSeconds(s *harness.Stage, processes []*harness.Process) float64 {
	var sum float64
	for _, p := range processes {
		var used unix.Timespec
		if err := unix.ClockGettime(cpuClock(p.PID()), &used); err != nil {
			s.Fatalf("CPU clock of process %d: %v", p.PID(), err)
		}
		sum += time.Duration(used.Nano()).Seconds()
	}
	return sum
}

// cpuClock returns the ID of a process's CPU clock, which is more exact than the ticks in /proc. Linux makes the ID from the inverted
// process ID and, in the lowest bits, the kind of clock (2: scheduler).
func cpuClock(pid int) int32 { return int32(^pid<<3 | 2) }

// peakRSS returns the largest resident memory, in bytes, that one of the processes ever had.
func peakRSS(s *harness.Stage, processes []*harness.Process) int64 {
	var peak int64
	for _, p := range processes {
		data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
		expect.NoError(s, err)
		for line := range strings.Lines(string(data)) {
			if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
				kib, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
				expect.NoError(s, err)
				peak = max(peak, kib<<10)
			}
		}
	}
	return peak
}

// resetPeakRSS makes peakRSS begin anew for a process, and returns its resident memory now.
func resetPeakRSS(s *harness.Stage, p *harness.Process) int64 {
	expect.NoError(s, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID()), []byte("5"), 0))
	return peakRSS(s, []*harness.Process{p})
}
