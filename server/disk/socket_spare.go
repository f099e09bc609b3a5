package disk

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	socketSpareFile = "admin.spare"
	// socketSpareBytes is more than XFS requires to be free when it creates a file. It uses almost none of that space.
	socketSpareBytes = 512 << 10
)

// IsFull reports whether an error means that the disk or the user's quota has no space left.
func IsFull(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

// WithSocketSpare calls create, which creates the admin socket in the data directory dir. A full XFS refuses any new
// file, so a small file in dir reserves space, which is released only for a second attempt. The spare file cannot serve
// this purpose: it is emptied as soon as the disk is full, and other programs may then take its space.
func WithSocketSpare(dir string, create func() error) error {
	path := filepath.Join(dir, socketSpareFile)
	var reserved int64
	if info, err := os.Stat(path); err == nil {
		reserved = info.Size()
	}
	err := create()
	switch {
	case IsFull(err) && reserved > 0 && os.Truncate(path, 0) == nil:
		if err = create(); err == nil {
			fillSocketSpare(path)
		}
	case err == nil && reserved < socketSpareBytes:
		if free, failed := FreeBytes(dir); failed == nil && free > 16*socketSpareBytes { // snapshots need the last bytes
			fillSocketSpare(path)
		}
	}
	return err
}

// fillSocketSpare reserves as much space as it can. It ignores errors, because the node works without this file.
func fillSocketSpare(path string) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()
	for size := int64(socketSpareBytes); size > 0; size -= 4 << 10 {
		if !IsFull(allocate(file, size, fallocate)) {
			return
		}
	}
}
