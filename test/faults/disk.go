package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

// ownMounts is the environment variable that marks a test process with a mount namespace of its own.
const ownMounts = "HIGHLANDER_FAULTS_MOUNTS"

// Disk is a small ext4 or XFS file system on a loop device. The image of the device lies in a tmpfs, the store.
// When a test fills the store, writes to the disk fail with an I/O error, as with a dying drive.
type Disk struct {
	Dir   string
	t     testing.TB
	store string // mount point of the tmpfs with the disk's image
	isXFS bool
}

// NewDisk mounts an empty file system at dir until the end of the test. The test's process must have a mount namespace of its own, so that
// the mount cannot outlive the process. The file system is ext4, or XFS with HIGHLANDER_FILE_SYSTEM=xfs.
func NewDisk(t testing.TB, dir string, mib int) *Disk {
	t.Helper()
	if os.Getenv("HIGHLANDER_FILE_SYSTEM") == "xfs" {
		return NewXFSDisk(t, dir, mib)
	}
	return mountDisk(t, dir, mib, "mkfs.ext4", "-q", "-F", "-m", "0")
}

// NewXFSDisk is NewDisk with XFS. Such a file system has a minimum size, so a file takes the surplus.
func NewXFSDisk(t testing.TB, dir string, mib int) *Disk {
	t.Helper()
	const minimumMiB = 300
	d := mountDisk(t, dir, mib+minimumMiB, "mkfs.xfs", "-q", "-f")
	d.isXFS = true
	expect.NoError(t, fillFileSystem(filepath.Join(dir, "surplus"), dir, int64(mib)<<20))
	return d
}

func mountDisk(t testing.TB, dir string, mib int, mkfs string, flags ...string) *Disk {
	t.Helper()
	if os.Getenv(ownMounts) == "" {
		expect.Missing(t, "no mount namespace of its own (root is needed)")
	}
	d := &Disk{Dir: dir, t: t, store: t.TempDir()}
	t.Cleanup(func() { // errors do not matter: all mounts end with this process
		_, _ = unix.Unmount(dir, unix.MNT_DETACH), unix.Unmount(d.store, unix.MNT_DETACH)
	})
	err := unix.Mount("tmpfs", d.store, "tmpfs", 0, fmt.Sprintf("size=%dm", mib))
	err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(d.image(), nil, 0o600), os.Truncate(d.image(), int64(mib)<<20))
	if err := errors.Join(err, runProgram(mkfs, append(flags, d.image())...), d.mount()); err != nil {
		expect.Missing(t, "no loop mounts here: %v", err)
	}
	return d
}

func (d *Disk) image() string { return filepath.Join(d.store, "disk.img") }

func (d *Disk) mount() error { return runProgram("mount", "-o", "loop", d.image(), d.Dir) }

func runProgram(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return nil
}

// Break lets writes to the disk fail from now on, except those to blocks that the disk already uses.
func (d *Disk) Break() {
	expect.NoError(d.t, fillFileSystem(filepath.Join(d.store, "ballast"), d.store, 0))
}

// Mend ends Break as an administrator would: it checks and repairs the file system. No process may use the disk.
func (d *Disk) Mend() {
	d.t.Helper()
	err := errors.Join(os.Remove(filepath.Join(d.store, "ballast")), d.unmount())
	if d.isXFS { // mounting replays the journal
		expect.NoError(d.t, err, d.mount())
		return
	}
	var exit *exec.ExitError
	if check := runProgram("e2fsck", "-fy", d.image()); check != nil && (!errors.As(check, &exit) || exit.ExitCode() > 1) { // 1: corrected
		err = errors.Join(err, check)
	}
	expect.NoError(d.t, err, d.mount())
}

// CutPower loses all writes that were not synced, and mounts the disk again. No process may use the disk.
func (d *Disk) CutPower() {
	d.t.Helper()
	const shutdown, withoutFlush = 0x8004587d, 2 // the same ioctl in ext4 and XFS
	dir := expect.Value(os.Open(d.Dir))
	expect.NoError(d.t, unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, withoutFlush), dir.Close(), d.unmount(), d.mount())
}

// unmount waits until no loop device uses the image any more. Other programs, such as udev, may keep the device open for a moment, and the
// next mount would then find old data.
func (d *Disk) unmount() error {
	if err := unix.Unmount(d.Dir, 0); err != nil {
		return err
	}
	return expect.Poll(expect.Patience, func() error {
		files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
		for _, file := range files {
			if backing, err := os.ReadFile(file); err == nil && strings.TrimSpace(string(backing)) == d.image() {
				return fmt.Errorf("%s is still %s", file, d.image())
			}
		}
		return err
	})
}

// Freeze makes the disk hang: every write waits until thaw is called, or until this process ends.
func (d *Disk) Freeze() (thaw func() error, err error) {
	guard := exec.Command("sh", "-c", `fsfreeze --freeze "$1" && echo frozen && read -r _; fsfreeze --unfreeze "$1"`, "sh", d.Dir)
	hold, err := guard.StdinPipe()
	if err != nil {
		return nil, err
	}
	said, err := guard.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := guard.Start(); err != nil {
		return nil, err
	}
	if _, err := said.Read(make([]byte, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("freeze %s: %w", d.Dir, err), hold.Close(), guard.Wait())
	}
	return func() error { return errors.Join(hold.Close(), guard.Wait()) }, nil
}

func (d *Disk) fillerFile() string { return filepath.Join(d.Dir, "somebody-elses-file") }

// FreeBytes returns how many bytes are free on the disk.
func (d *Disk) FreeBytes() int64 { return freeBytes(d.Dir) }

func freeBytes(dir string) int64 {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		panic("BUG: " + err.Error())
	}
	return int64(fs.Bavail) * fs.Bsize
}

// Fill writes a file that takes all free space of the disk but the given number of bytes. To highlander it is another program's file.
func (d *Disk) Fill(leave int64) error { return fillFileSystem(d.fillerFile(), d.Dir, leave) }

// fillFileSystem makes a file larger until only so many bytes of its file system are free.
func fillFileSystem(file, dir string, leave int64) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	for step := int64(1 << 20); step >= 1024; {
		if freeBytes(dir)-leave < step {
			step /= 2
			continue
		}
		switch err := unix.Fallocate(int(f.Fd()), 0, size, step); {
		case err == nil:
			size += step
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		default:
			return fmt.Errorf("fill %s: %w", dir, err)
		}
	}
	return nil
}

// MakeRoom ends Fill: it removes the file that takes the space.
func (d *Disk) MakeRoom() {
	d.t.Helper()
	expect.NoError(d.t, os.Remove(d.fillerFile()))
}

// Free shrinks the file of Fill by the given number of bytes.
func (d *Disk) Free(bytes int64) error {
	info, err := os.Stat(d.fillerFile())
	if err != nil {
		return err
	}
	return os.Truncate(d.fillerFile(), max(0, info.Size()-bytes))
}

// IsFull reports whether Fill can take nothing more. XFS keeps a few blocks that it reports as free.
func (d *Disk) IsFull() bool {
	if d.isXFS {
		return d.FreeBytes() < 256<<10
	}
	return d.FreeBytes() < 4096
}
