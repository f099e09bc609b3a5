package memlimit

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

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
