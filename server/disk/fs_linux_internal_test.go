//go:build linux

package disk

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	expect.Equal(t, "virtiofs", blockBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}), 4096)
	expect.Equal(t, "without f_frsize", blockBytes(&unix.Statfs_t{Bsize: 512}), 512)
}

func TestSpareFileWithoutFallocate(t *testing.T) {
	const size = 3<<20 + 5
	for _, refusal := range []error{unix.EOPNOTSUPP, unix.ENOSYS} {
		file := expect.Value(os.Create(filepath.Join(t.TempDir(), "spare")))
		expect.NoError(t, allocate(file, size, func(*os.File, int64) error { return refusal }))
		var stat unix.Stat_t
		expect.NoError(t, unix.Fstat(int(file.Fd()), &stat))
		if stat.Size != size || stat.Blocks*512 < size {
			t.Errorf("%v: the file has %d bytes, %d of them on disk, want %d", refusal, stat.Size, stat.Blocks*512, size)
		}
		expect.Error(t, allocate(file, size, func(*os.File, int64) error { return unix.ENOSPC }), unix.ENOSPC, "")
		expect.NoError(t, file.Close())
	}
}
