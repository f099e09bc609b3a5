package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// loopDiskBytes is the size of a small flash disk. The image is sparse.
const loopDiskBytes = 16 << 30

// newLoopDisk creates a file system, and returns a command prefix that mounts it at dir. The mount is in the command's
// own namespace, so the mount and its loop device disappear when the command exits.
func newLoopDisk(s *harness.Stage, fileSystem, dir string) (prefix []string, err error) {
	image := filepath.Join(s.TempDir(), "disk.img")
	expect.NoError(s, os.WriteFile(image, nil, 0o600), os.Truncate(image, loopDiskBytes))
	mkfs := []string{"mkfs." + fileSystem, "-q", image}
	if fileSystem == "ext4" { // which would otherwise initialize its inode tables during the measurement
		mkfs = append(mkfs, "-E", "lazy_itable_init=0")
	}
	prefix = []string{"unshare", "--mount", "sh", "-c", `mount -o loop "$1" "$2" && shift 2 && exec "$@"`, "sh", image, dir}
	for _, command := range [][]string{mkfs, slices.Concat(prefix, []string{"true"})} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w: %s", command[0], err, out)
		}
	}
	return prefix, nil
}

type deviceWrites struct{ bytes, flushes float64 }

// syncAndCount writes back the file system that contains dir, and returns the totals of its block device.
func syncAndCount(s *harness.Stage, dir string) deviceWrites {
	var info unix.Stat_t
	expect.NoError(s, exec.Command("sync", "--file-system", dir).Run(), unix.Stat(dir, &info))
	file := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev))
	text, err := os.ReadFile(file)
	expect.NoError(s, err)
	const sectorsField, flushesField, sectorBytes = 6, 15, 512 // see the kernel's Documentation/block/stat.rst
	fields := strings.Fields(string(text))
	if len(fields) <= flushesField {
		s.Fatalf("%s does not count flushes: expected Linux 5.5 or later", file)
	}
	return deviceWrites{
		bytes:   expect.Value(strconv.ParseFloat(fields[sectorsField], 64)) * sectorBytes,
		flushes: expect.Value(strconv.ParseFloat(fields[flushesField], 64)),
	}
}
