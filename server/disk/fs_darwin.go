package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit in which statfs(2) counts blocks. On macOS that is f_bsize.
func blockBytes(stat *unix.Statfs_t) int64 { return int64(stat.Bsize) }

// fallocate always fails, because macOS has no fallocate(2). The caller then writes zeros instead.
func fallocate(*os.File, int64) error { return errors.ErrUnsupported }
