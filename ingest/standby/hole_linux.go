package standby

import "golang.org/x/sys/unix"

func freeRange(fd uintptr, offset, size int64) error {
	return unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}
