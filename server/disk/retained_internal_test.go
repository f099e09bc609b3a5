package disk

import (
	"math"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Other files take the disk below storage.min_free_bytes. Writes go on while the log gives up its retained samples.
func TestRetainedSamplesCountAsFreeSpace(t *testing.T) {
	const retainedBytes = 1 << 40 // far more than the free space changes during the test
	s, wal, _ := openStorage(t, math.MaxInt64, 0)
	retained := uint64(retainedBytes)
	s.options.MinFreeBytes = s.State().FreeBytes + retainedBytes/64
	s.options.RetainedBytes = func() uint64 { return retained }
	isFull := func(at int64) bool { return checkDiskAt(t, s, at).Full != "" }

	*wal = retainedBytes
	expect.Equal(t, "full of retained samples", isFull(1001), false)
	if limit := s.LogLimit(); limit >= retainedBytes {
		t.Fatalf("the limit of the log is %d: it must shrink", limit)
	}
	retained = 0
	expect.Equal(t, "full before they are deleted", isFull(1002), false)
	*wal = 0
	expect.Equal(t, "full although they are deleted", isFull(1003), true)

	*wal, retained = retainedBytes, retainedBytes
	isFull(1004)
	retained = 0
	expect.Equal(t, "full if they are never deleted", isFull(1014), true)
}
