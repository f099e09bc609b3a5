package standby

import "golang.org/x/sys/unix"

// freeRange gives the disk space of a part of a file back to the file system. The file's size and all offsets stay the
// same.
func freeRange(fd uintptr, offset, size int64) error {
	return unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}
