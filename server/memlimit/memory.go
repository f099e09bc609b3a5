// Package memlimit finds out how much memory this process may use, and keeps the garbage collector's limit (GOMEMLIMIT)
// below that. Near its limit the garbage collector runs more often. Without one, the kernel could kill the process.
//
// It reads cgroups itself, because automemlimit ignores memory.high, and does not say which cgroup has the limit.
package memlimit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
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
	offHeapStep   = 4 << 20 // less than this is noise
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
// it is the tables of series with which ingest finds the scrapes that one server of a pair has missed. The
// standby buffer adds up to 16 MiB.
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

const (
	unlimited   = math.MaxInt64 // a limit that is not set
	v1Unlimited = 1 << 62       // version 1 of cgroups writes a larger number than this for it
)

// cgroupLimits are the memory limits that apply to this process, in bytes.
type cgroupLimits struct {
	own    int64 // of the process' own cgroup: its unit or its container
	parent int64 // the smallest of the cgroups above it: a slice, or a system container
}

// readCgroupLimits reads the limits below root, which is the root of the file system. A system without cgroups has none.
func readCgroupLimits(root fs.FS) (cgroupLimits, error) {
	limits := cgroupLimits{own: unlimited, parent: unlimited}
	group, err := findCgroup(root)
	if errors.Is(err, fs.ErrNotExist) {
		return limits, nil
	} else if err != nil {
		return limits, err
	}
	if limits.own, err = readLimit(root, path.Join(group.mount, group.path)); err != nil {
		return limits, err
	}
	// Version 1 also reports the limits of parents that are not mounted. The value includes the cgroup's own limit.
	inherited, found := readField(root, path.Join(group.mount, group.path, "memory.stat"), "hierarchical_memory_limit")
	if found && inherited < min(limits.own, v1Unlimited) {
		limits.parent = inherited
	}
	for dir := group.path; dir != "/"; {
		dir = path.Dir(dir)
		limit, err := readLimit(root, path.Join(group.mount, dir))
		if err != nil {
			return limits, err
		}
		limits.parent = min(limits.parent, limit)
	}
	return limits, nil
}

// cgroup is the place of this process in the hierarchy that has the memory controller.
type cgroup struct {
	mount string // where the hierarchy is mounted, without the leading slash
	path  string // absolute, from that mount point
}

// findCgroup locates the directory of the cgroup that limits this process's memory, by matching /proc/self/cgroup
// against the mounted cgroup file systems. It returns fs.ErrNotExist if that cgroup is not mounted.
func findCgroup(root fs.FS) (cgroup, error) {
	memberships, errGroups := fs.ReadFile(root, "proc/self/cgroup")
	mounts, errMounts := fs.ReadFile(root, "proc/self/mountinfo")
	if err := errors.Join(errGroups, errMounts); err != nil {
		return cgroup{}, err
	}
	fileSystem, own := parseMemberships(string(memberships))
	var found cgroup
	for line := range strings.Lines(string(mounts)) {
		// 36 35 0:30 /ROOT /MOUNT/POINT rw,relatime shared:1 - TYPE SOURCE OPTIONS
		before, after, _ := strings.Cut(line, " - ")
		place, kind := strings.Fields(before), strings.Fields(after)
		if len(place) < 5 || len(kind) < 3 || kind[0] != fileSystem {
			continue
		}
		if fileSystem == "cgroup" && !listsMemory(kind[2]) {
			continue
		}
		mountRoot := strings.ReplaceAll(place[3], `\134`, `\`) // systemd escapes names with backslashes, and the kernel escapes those
		below, isBelow := strings.CutPrefix(own+"/", strings.TrimSuffix(mountRoot, "/")+"/")
		next := cgroup{mount: strings.TrimPrefix(place[4], "/"), path: path.Clean("/" + below)}
		if isBelow && len(next.path) > len(found.path) { // the mount that shows the most parents
			found = next
		}
	}
	if found.path == "" {
		return found, fs.ErrNotExist
	}
	return found, nil
}

// parseMemberships returns the cgroup that limits memory, and its type of file system. Version 1 wins if both are in use.
func parseMemberships(text string) (fileSystem, own string) {
	for line := range strings.Lines(text) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":") // ID:CONTROLLERS:PATH
		controllers, group, _ := strings.Cut(rest, ":")
		if listsMemory(controllers) {
			return "cgroup", group
		}
		if controllers == "" {
			fileSystem, own = "cgroup2", group
		}
	}
	return fileSystem, own
}

// listsMemory reports whether a comma-separated list of cgroup controllers or mount options includes memory.
func listsMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// readLimit returns the smallest limit of one cgroup. Above memory.high the kernel throttles a process instead of killing it.
func readLimit(root fs.FS, dir string) (int64, error) {
	limit := int64(unlimited)
	for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
		content, err := fs.ReadFile(root, path.Join(dir, name))
		text := strings.TrimSpace(string(content))
		if errors.Is(err, fs.ErrNotExist) || text == "max" {
			continue
		} else if err != nil {
			return 0, err
		}
		bytes, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("/%s: expected a number of bytes or max, got %q", path.Join(dir, name), text)
		}
		if bytes < v1Unlimited {
			limit = min(limit, int64(bytes))
		}
	}
	return limit, nil
}

// readField returns the number behind a name in a file with lines such as "MemTotal:  1024 kB".
func readField(root fs.FS, file, name string) (value int64, found bool) {
	content, _ := fs.ReadFile(root, file) // other systems have no such file
	for line := range strings.Lines(string(content)) {
		if rest, is := strings.CutPrefix(line, name); is {
			_, err := fmt.Sscan(rest, &value)
			return value, err == nil
		}
	}
	return 0, false
}
