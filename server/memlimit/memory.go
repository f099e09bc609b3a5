// Package memlimit finds out how much memory this process may use, and keeps the garbage collector's limit (GOMEMLIMIT)
// below that. Near its limit the garbage collector runs more often. Without one, the kernel could kill the process.
//
// It reads cgroups itself, because automemlimit ignores memory.high, and does not say which cgroup has the limit.
package memlimit

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	defaultRatio = 0.9 // of the cgroup's limit; the rest is for the kernel and the program's code
	// The tables for fills can grow by hundreds of MiB within seconds. Limits rarely change.
	checkInterval = time.Second
	checksPerRead = 10
	offHeapStep   = 16 << 20 // less than this is noise
	// floorShare bounds what memory outside the heap takes from the limit. With next to nothing left, the garbage
	// collector would run all the time.
	floorShare = 4
)

// Budget is the memory that a node can plan with, in bytes.
type Budget struct {
	Own    int64 // what this process alone may use; more than Shared if it has no limit of its own
	Shared int64 // what it shares with other processes: the machine's memory, or the limit of a parent cgroup; 0 if unknown
}

var (
	followed      atomic.Pointer[Budget] // nil unless Follow runs
	machineMemory = sync.OnceValue(func() int64 {
		bytes, _ := memlimit.FromSystem()
		return int64(bytes)
	})
)

// Current returns the memory that this process may use, alone and together with other processes. While Follow runs,
// that comes from the limits of the cgroups. Otherwise it is GOMEMLIMIT and the machine's memory.
func Current() Budget {
	if b := followed.Load(); b != nil {
		return *b
	}
	return Budget{Own: debug.SetMemoryLimit(-1), Shared: machineMemory()}
}

// Follow sets the garbage collector's limit from the memory limit of the cgroup, and keeps it up to date until stop is
// called. It uses nine tenths of that limit, unless the variable AUTOMEMLIMIT has another ratio or is "off". The
// variable GOMEMLIMIT takes precedence.
func Follow(logger *slog.Logger) (stop func()) {
	f := &follower{root: os.DirFS("/"), goBytes: goBytes, setLimit: debug.SetMemoryLimit, logger: logger}
	var err error
	if f.ratio, err = parseRatio(os.Getenv); err != nil {
		logger.Warn("GOMEMLIMIT is not set from the memory limit of the cgroup", "err", err)
	}
	followed.Store(new(f.check()))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for range periodic.Ticks(ctx, checkInterval) {
			followed.Store(new(f.check()))
		}
	})
	return func() {
		cancel()
		running.Wait()
		followed.Store(nil)
	}
}

// parseRatio returns the part of the cgroup's memory limit to use as the garbage collector's limit, from the variable
// AUTOMEMLIMIT. It returns 0 if that limit must stay as it is, because GOMEMLIMIT is set or AUTOMEMLIMIT is "off".
func parseRatio(getenv func(string) string) (float64, error) {
	text := getenv("AUTOMEMLIMIT")
	if getenv("GOMEMLIMIT") != "" || text == "off" {
		return 0, nil
	}
	if text == "" {
		return defaultRatio, nil
	}
	if ratio, err := strconv.ParseFloat(text, 64); err == nil && ratio > 0 && ratio <= 1 {
		return ratio, nil
	}
	return 0, fmt.Errorf("AUTOMEMLIMIT: expected off, or a number above 0 and up to 1, got %q", text)
}

// follower derives the budget and the garbage collector's limit from the limits of the cgroups.
type follower struct {
	root     fs.FS
	ratio    float64
	goBytes  func() int64
	setLimit func(int64) int64 // as debug.SetMemoryLimit
	logger   *slog.Logger

	checks    int
	limits    cgroupLimits
	machine   int64
	isFailing bool
}

// check sets the garbage collector's limit, and returns the current budget. The limit is the usable part of the
// smallest cgroup limit, minus the memory outside the Go heap. A ratio of 0 means that the operator has set GOMEMLIMIT
// or turned this off, so the limit is only read.
func (f *follower) check() Budget {
	if f.checks%checksPerRead == 0 {
		f.readLimits()
	}
	f.checks++
	budget := Budget{Own: unlimited, Shared: min(f.machine, f.limits.parent)}
	if f.ratio == 0 {
		budget.Own = f.setLimit(-1)
		return budget
	}
	if f.limits.own <= f.limits.parent { // they are equal in a pod with one container
		budget.Own = f.usable(f.limits)
	}
	limit := f.usable(f.limits)
	if limit != unlimited {
		limit = max(limit-f.offHeapBytes(), limit/floorShare)
	}
	if limit != f.setLimit(-1) {
		f.setLimit(limit)
	}
	return budget
}

// readLimits reads the machine's memory and the limits of the cgroups, and logs a change. After an error it keeps the
// last limits, and warns only once until a read succeeds again.
func (f *follower) readLimits() {
	kib, _ := readField(f.root, "proc/meminfo", "MemTotal:") // in a system container, only this file may show its limit
	f.machine = cmp.Or(kib<<10, machineMemory())
	if f.checks == 0 {
		f.limits = cgroupLimits{own: unlimited, parent: unlimited}
	}
	limits, err := readCgroupLimits(f.root)
	if err != nil && !f.isFailing && f.ratio > 0 {
		f.logger.Warn("cannot read the memory limit of the cgroup; set GOMEMLIMIT", "err", err)
	}
	f.isFailing = err != nil
	if f.isFailing {
		return
	}
	if f.ratio > 0 && f.usable(limits) != f.usable(f.limits) {
		f.logger.Info("GOMEMLIMIT is set from the memory limit of the cgroup", "gomemlimit_bytes", f.usable(limits),
			"shared", limits.parent < limits.own)
	}
	f.limits = limits
}

// usable returns how much of the smallest limit the process plans to use.
func (f *follower) usable(limits cgroupLimits) int64 {
	smallest := min(limits.own, limits.parent)
	if smallest == unlimited {
		return unlimited
	}
	return int64(float64(smallest) * f.ratio)
}

// offHeapBytes returns the resident memory that the Go runtime does not know of, rounded down to offHeapStep. Most of
// it is the tables of series with which ingest finds the scrapes that one server of a pair has missed.
func (f *follower) offHeapBytes() int64 {
	kib, _ := readField(f.root, "proc/self/status", "RssAnon:")
	return max(kib<<10-f.goBytes(), 0) / offHeapStep * offHeapStep
}

// goBytes returns the memory that the runtime compares with its limit.
func goBytes() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}
