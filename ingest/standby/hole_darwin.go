package standby

import "golang.org/x/sys/unix"

// freeRange gives the disk space of a part of a file back to the file system. It uses Fstore_t for the kernel's
// fpunchhole_t, which has the same layout as its first four fields.
func freeRange(fd uintptr, offset, size int64) error {
	return unix.FcntlFstore(fd, unix.F_PUNCHHOLE, &unix.Fstore_t{Offset: offset, Length: size})
}
