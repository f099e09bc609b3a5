package memlimit

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/highlander-io/highlander/test/expect"
)

const (
	mib        = 1 << 20
	machineMiB = 65536
	noneMiB    = unlimited / mib

	mountsV2 = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
	mountsV1 = "31 22 0:27 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n" +
		"32 22 0:28 /lxc/1 /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n" +
		"33 22 0:29 /lxc/1 /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
	slice = "sys/fs/cgroup/system.slice/"
	unit  = slice + "highlander.service/"
)

// host is a file system with cgroups, and a Go runtime that holds 100 MiB.
type host struct {
	*follower
	files   fstest.MapFS
	goLimit int64
	log     strings.Builder
}

func newHost(files map[string]string) *host {
	h := &host{files: fstest.MapFS{}, goLimit: unlimited}
	h.write("proc/meminfo", fmt.Sprintf("MemTotal:  %d kB\n", machineMiB<<10))
	h.write("proc/self/cgroup", "0::/system.slice/highlander.service\n")
	h.write("proc/self/mountinfo", mountsV2)
	for name, content := range files {
		h.write(name, content)
	}
	h.follower = &follower{
		root: h.files, ratio: defaultRatio, logger: slog.New(slog.NewTextHandler(&h.log, nil)),
		goBytes: func() int64 { return 100 * mib },
		setLimit: func(limit int64) int64 {
			if limit >= 0 {
				h.goLimit = limit
			}
			return h.goLimit
		},
	}
	return h
}

func (h *host) write(name, content string) { h.files[name] = &fstest.MapFile{Data: []byte(content)} }

// outcome is in MiB.
type outcome struct{ goLimit, own, shared int64 }

// settle checks as often as it takes to read the limits again.
func (h *host) settle() outcome {
	var b Budget
	for range checksPerRead {
		b = h.check()
	}
	return outcome{h.goLimit / mib, b.Own / mib, b.Shared / mib}
}

func limitOf(mebibytes int64) string { return fmt.Sprintln(mebibytes * mib) }

func resident(mebibytes int64) string {
	return fmt.Sprintf("VmRSS:\t1 kB\nRssAnon:\t %d kB\n", mebibytes<<10)
}

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  outcome
	}{
		"no limit": {map[string]string{unit + "memory.max": "max\n"}, outcome{noneMiB, noneMiB, machineMiB}},
		"cgroups are not mounted": {
			map[string]string{"proc/self/mountinfo": "", unit + "memory.max": limitOf(1000)}, outcome{noneMiB, noneMiB, machineMiB},
		},
		"MemoryHigh below MemoryMax": {
			map[string]string{unit + "memory.high": limitOf(1000), unit + "memory.max": limitOf(4000)}, outcome{900, 900, machineMiB},
		},
		"a slice is shared": {map[string]string{slice + "memory.max": limitOf(8000)}, outcome{7200, noneMiB, 8000}},
		"a slice below the unit's limit": {
			map[string]string{slice + "memory.high": limitOf(2000), unit + "memory.max": limitOf(2100)}, outcome{1800, noneMiB, 2000},
		},
		"a system container is shared": {map[string]string{"sys/fs/cgroup/memory.max": limitOf(4000)}, outcome{3600, noneMiB, 4000}},
		"a system container that shows only its total": {
			map[string]string{"proc/meminfo": "MemTotal: 4096000 kB\n"}, outcome{noneMiB, noneMiB, 4000},
		},
		"a pod with the limit of its container": {
			map[string]string{slice + "memory.max": limitOf(2000), unit + "memory.max": limitOf(2000)}, outcome{1800, 1800, 2000},
		},
		"a container with full tables": {
			map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": limitOf(2048), "proc/self/status": resident(356)},
			outcome{1843 - 256, 1843, machineMiB},
		},
		"a standby buffer that is nearly full": {
			map[string]string{unit + "memory.max": limitOf(200), "proc/self/status": resident(113)},
			outcome{180 - 12, 180, machineMiB},
		},
		"tables that take nearly all": {
			map[string]string{unit + "memory.max": limitOf(1000), "proc/self/status": resident(950)}, outcome{225, 900, machineMiB},
		},
		"version 1": {map[string]string{
			"proc/self/mountinfo": mountsV1, "proc/self/cgroup": "4:memory:/lxc/1\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": limitOf(1000),
			"sys/fs/cgroup/memory/memory.stat":           "hierarchical_memory_limit " + limitOf(1000),
		}, outcome{900, 900, machineMiB}},
		"version 1 below a hidden parent": {map[string]string{
			"proc/self/mountinfo": mountsV1, "proc/self/cgroup": "0::/\n4:memory:/lxc/1/node\n",
			"sys/fs/cgroup/memory/node/memory.limit_in_bytes": "9223372036854771712\n",
			"sys/fs/cgroup/memory/node/memory.stat":           "cache 0\nhierarchical_memory_limit " + limitOf(1000),
		}, outcome{900, noneMiB, 1000}},
	} {
		expect.Equal(t, name, newHost(c.files).settle(), c.want)
	}
}

func TestChangedLimitTakesEffect(t *testing.T) {
	h := newHost(nil)
	for _, step := range []struct {
		content string
		want    int64
	}{{limitOf(1000), 900}, {limitOf(3000), 2700}, {"nonsense", 2700}, {"nonsense", 2700}, {"max", noneMiB}} {
		h.write(unit+"memory.max", step.content)
		expect.Equal(t, "after "+step.content, h.settle(), outcome{step.want, step.want, machineMiB})
	}
	expect.Equal(t, "logged changes", strings.Count(h.log.String(), "GOMEMLIMIT is set"), 3)
	expect.Equal(t, "logged errors", strings.Count(h.log.String(), "expected a number of bytes or max"), 1)
}

func TestVariablesTakePrecedence(t *testing.T) {
	for variable, want := range map[string]int64{"GOMEMLIMIT=3GiB": 3072, "AUTOMEMLIMIT=off": 3072, "AUTOMEMLIMIT=0.5": 500} {
		h := newHost(map[string]string{unit + "memory.max": limitOf(1000)})
		h.goLimit = 3072 * mib
		name, value, _ := strings.Cut(variable, "=")
		h.ratio = expect.Value(parseRatio(func(asked string) string { return map[string]string{name: value}[asked] }))
		expect.Equal(t, variable, h.settle(), outcome{want, want, machineMiB})
	}
	_, err := parseRatio(func(asked string) string { return map[string]string{"AUTOMEMLIMIT": "90"}[asked] })
	expect.Error(t, err, nil, `expected off, or a number above 0 and up to 1, got "90"`)
}

func TestFollowReportsExplicitLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "3GiB")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(3072 * mib))
	defer Follow(slog.New(slog.DiscardHandler))()
	expect.Equal(t, "own memory", Current().Own, 3072*mib)
	expect.Equal(t, "the machine's memory is known", Current().Shared > 0, true)
}
