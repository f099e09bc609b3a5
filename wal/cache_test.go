package wal_test

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
)

// The cache returns the newest entries without a copy. Reads of older entries do not change it, and deleting entries removes only those
// from it.
func TestCacheHoldsNewestEntries(t *testing.T) {
	o := inPlace(newMemFS())
	o.CacheBytes = 5000
	w := mustOpen(t, o)
	defer mustClose(t, w)
	logs := sized(1, 50, 1000, 1)
	check := func(from, to uint64) {
		t.Helper()
		for index := uint64(1); index <= 50; index++ {
			var l raft.Log
			held := w.GetLog(index, &l) == nil && &l.Data[0] == &logs[index-1].Data[0]
			if held != (index >= from && index <= to) {
				t.Errorf("entry %d: held %v, want %d to %d", index, held, from, to)
			}
		}
	}
	expect.NoError(t, w.StoreLogs(logs))
	for index := uint64(1); index <= 50; index++ {
		expect.NoError(t, w.GetLog(index, new(raft.Log)))
	}
	check(47, 50)
	if e, err := w.Reader(50).Next(50); err != nil || &e.Data[0] != &logs[49].Data[0] {
		t.Errorf("reader: copied, or %v", err)
	}
	expect.NoError(t, w.DeleteRange(49, 50))
	check(47, 48)
	copy(logs[48:], sized(49, 2, 1000, 2))
	expect.NoError(t, w.StoreLogs(logs[48:]))
	check(47, 50) // the deleted entries have left their room to the new ones
}
