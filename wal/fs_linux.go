package wal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// syncData makes the data of a file durable. It uses the flusher if that is free and the file system supports it, else fdatasync(2).
func syncData(f *os.File) error {
	if a := sharedFlusher(); a != nil && a.mu.TryLock() {
		err := a.sync(f)
		a.mu.Unlock()
		if !errors.Is(err, errUnsupported) {
			return err
		}
	}
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func allocateSpace(f *os.File, size int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return fillWithZeros(f, size)
		}
		return err
	}
}
