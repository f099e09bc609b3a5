package disk

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit in which statfs(2) counts blocks. That is f_frsize. f_bsize is only the best size for a
// write, which on virtiofs is 256 times as large.
func blockBytes(stat *unix.Statfs_t) int64 { return cmp.Or(stat.Frsize, stat.Bsize) }

func fallocate(file *os.File, size int64) error { return unix.Fallocate(int(file.Fd()), 0, 0, size) }
