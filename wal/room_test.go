package wal_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// storeUntilFull stores entries until Room returns false. It returns the last index.
func storeUntilFull(t *testing.T, fsys *memFS, w *wal.WAL, group, size int) (last uint64) {
	t.Helper()
	for range 400 {
		last, _ = w.LastIndex()
		logs := sized(last+1, group, size, 1)
		if !w.Room(logs, 0) {
			return last
		}
		if err := w.StoreLogs(logs); err != nil {
			t.Fatalf("there was room for %d entries of %d bytes behind %d, and then: %v", group, size, last, err)
		}
	}
	t.Fatal("a full disk does not get full")
	return 0
}

func sized(first uint64, group, size int, term uint64) (logs []*raft.Log) {
	for i := range group {
		logs = append(logs, &raft.Log{Index: first + uint64(i), Term: term, Data: make([]byte, size)})
	}
	return logs
}

// Room returns true if the entries can be stored, and false if storing them would end the node. When the disk has space again, it returns
// true again.
func TestRoomSaysWhetherEntriesFit(t *testing.T) {
	for _, shape := range []struct{ group, size int }{{1, 100}, {1, 3000}, {7, 900}, {1, 40000}, {64, 2000}} {
		fsys := newMemFS()
		w := openWithoutFatal(t, fsys)
		expect.NoError(t, w.StoreLogs(sized(1, 1, 100, 1)))
		fsys.limited, fsys.space = true, 0
		last := storeUntilFull(t, fsys, w, shape.group, shape.size)

		// What the log has already needs none, and what would replace a part of it does.
		if have := sized(last, 1, 100, 1); !w.Room(have, 0) {
			t.Errorf("%+v: no room for an entry that is there", shape)
		}
		if shape.size <= 3000 {
			if w.Room(append(sized(last, 1, shape.size, 2), sized(last+1, shape.group, shape.size, 2)...), 0) {
				t.Errorf("%+v: room for a replacement", shape)
			}
		}
		other := inPlace(fsys.image())
		other.FS.(*memFS).limited = true
		var fatal error
		other.Fatal = func(err error) { fatal = err }
		would := mustOpen(t, other)
		err := would.StoreLogs(sized(last+1, shape.group, shape.size, 1))
		if !errors.Is(err, syscall.ENOSPC) || !errors.Is(fatal, syscall.ENOSPC) {
			t.Errorf("%+v: no room, and yet stored: %v", shape, err)
		}
		mustClose(t, would)

		fsys.space = 1 << 20
		if logs := sized(last+1, shape.group, shape.size, 1); !w.Room(logs, 0) {
			t.Errorf("%+v: still no room with space", shape)
		} else if err := w.StoreLogs(logs); err != nil {
			t.Error(err)
		}
		mustClose(t, w)
	}
}

// If Room allows entries that replace others, the log can delete the old ones and store the new ones without more space.
func TestReplacementNeedsNoMoreSpace(t *testing.T) {
	fsys := newMemFS()
	w := openWithoutFatal(t, fsys)
	defer mustClose(t, w)
	expect.NoError(t, w.StoreLogs(sized(1, 3, 100, 1)))
	fsys.limited, fsys.space = true, 64<<10
	logs := sized(2, 20, 2000, 2)
	if !w.Room(logs, 0) {
		t.Fatal("no room")
	}
	fsys.space = 0
	if err := errors.Join(w.DeleteRange(2, 3), w.StoreLogs(logs)); err != nil {
		t.Error(err)
	}
}

// While the disk is short of space, compaction deletes the segments that it frees, except one spare.
func TestFreedSegmentsReturnToShortDisk(t *testing.T) {
	w := mustOpen(t, inPlace(newMemFS()))
	defer mustClose(t, w)
	for _, tt := range []struct {
		short bool
		want  int
	}{{false, wal.SparesMax}, {true, wal.SparesShort}, {false, wal.SparesMax}} {
		w.SaveSpace(tt.short)
		if n := w.Info().Spares; n > tt.want {
			t.Errorf("short %v: %d spares, want at most %d", tt.short, n, tt.want)
		}
		for range 40 {
			last, _ := w.LastIndex()
			expect.NoError(t, w.StoreLogs(sized(last+1, 1, 3000, 1)))
		}
		first, _ := w.FirstIndex()
		last, _ := w.LastIndex()
		expect.NoError(t, w.DeleteRange(first, last-1))
		if n := w.Info().Spares; n != tt.want {
			t.Errorf("short %v: %d spares after a compaction, want %d", tt.short, n, tt.want)
		}
	}
}

// Room keeps the number of bytes that its caller reserves. They can be used afterwards, to the last byte, although the disk is full.
func TestRoomKeepsReservedBytes(t *testing.T) {
	const frame = wal.FrameHeaderBytes + 200
	for _, leave := range []int64{0, 500, 4000, 11000} {
		fsys := newMemFS()
		w := openWithoutFatal(t, fsys)
		expect.NoError(t, w.StoreLogs(sized(1, 1, 100, 1)))
		if w.Scarce(1 << 40) {
			t.Errorf("leave %d: scarce with a spare", leave)
		}
		fsys.limited, fsys.space = true, 0
		store := func(leave int64) (stored int64) {
			for {
				last, _ := w.LastIndex()
				logs := sized(last+1, 1, 200, 1)
				if !w.Room(logs, leave) {
					return stored
				}
				expect.NoError(t, w.StoreLogs(logs))
				stored += frame
			}
		}
		store(leave)
		info := w.Info()
		left := info.DiskBytes - info.Bytes - int64(info.Spares)*wal.FrameStart
		if !w.Scarce(left+1) || w.Scarce(left) {
			t.Errorf("leave %d: %d bytes are left, and the log does not know", leave, left)
		}
		if got := store(0); got < leave-frame || got > leave+frame {
			t.Errorf("told to leave %d bytes, %d were left", leave, got)
		}
		fsys.space = 1 << 20
		w.RefillSpares()
		if info := w.Info(); info.Scarce || info.Spares != 1 {
			t.Errorf("with space again: %+v", info)
		}
		mustClose(t, w)
	}
}

// If the directory has no room for another file name, Room returns false. No entry is lost, and the log goes on when there is room.
func TestLogGoesOnAfterFullDirectory(t *testing.T) {
	fsys := newMemFS()
	w := openWithoutFatal(t, fsys)
	var m model
	storeMost := func(tries int) (stored int) { // until there is no room
		for ; stored < tries; stored++ {
			logs := sized(m.last()+1, 1, 3000, 1)
			if !w.Room(logs, 0) {
				break
			}
			m = step{store: logs}.do(t, w, m)
		}
		return stored
	}
	storeMost(3)
	full := func(op wal.Op) error {
		if op == wal.OpRollRename || op == wal.OpRecycleRename {
			return syscall.ENOSPC
		}
		return nil
	}
	fsys.fail, fsys.limited, fsys.space = full, true, 0
	if n := storeMost(10); n == 10 || storeMost(1) > 0 {
		t.Fatalf("%d entries and more were stored without a name for a segment", n)
	}
	expect.NoError(t, diff(w, m))
	fsys.fail = nil
	if storeMost(1) == 0 {
		t.Fatal("the spare is gone")
	}
	fsys.limited = false
	if storeMost(20) < 20 {
		t.Fatal("no room with room")
	}
	fsys.fail = full
	m = step{low: 1, high: m.last() - 2}.do(t, w, m) // what is freed cannot be renamed, and is given back
	fsys.fail = nil
	mustClose(t, w)
	w = openWithoutFatal(t, fsys)
	defer mustClose(t, w)
	expect.NoError(t, diff(w, m))
}

// The directory has no space left when the name of a new segment is synced. The next start may find that segment or not, so the log must
// end. Otherwise it would add entries to the segment before, and the next start would not find them.
func TestUnsyncedSegmentEndsTheLog(t *testing.T) {
	fsys := newMemFS()
	o, fatal, last := inPlace(fsys), 0, uint64(0)
	o.Fatal = func(error) { fatal++ }
	w := mustOpen(t, o)
	fsys.fail = func(op wal.Op) error {
		if op == wal.OpRollSyncDir && last > 0 {
			return syscall.ENOSPC
		}
		return nil
	}
	for tries := 0; fatal == 0 && tries < 100; tries++ {
		logs := sized(last+1, 1, 3000, 1)
		if !w.Room(logs, 0) {
			t.Fatal("the log goes on without room")
		}
		if w.StoreLogs(logs) == nil {
			last++
		}
	}
	fsys.fail = nil
	mustClose(t, w)
	w = openWithoutFatal(t, fsys)
	defer mustClose(t, w)
	if got, err := w.LastIndex(); got != last || err != nil || fatal != 1 {
		t.Errorf("last index %d, want %d; Fatal was called %d times (%v)", got, last, fatal, err)
	}
}

// After an outage, a slow disk takes a minute to remove the delivered segments. New entries do not wait for that.
func TestRemovalOfManySegmentsIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := time.Second
		o := inPlace(slowFS(wal.OpRecycleRemove, &slow))
		w := mustOpen(t, wal.Options{Dir: o.Dir, FS: o.FS, SegmentBytes: wal.SegmentBytesMin, Fatal: func(err error) { t.Error(err) }})
		defer mustClose(t, w)
		for index := uint64(1); index <= 70; index++ {
			logs := sized(index, 1, wal.SegmentBytesMin/2, 1)
			expect.Equal(t, "room", w.Room(logs, 0), true)
			expect.NoError(t, w.StoreLogs(logs))
			if index == 60 {
				expect.NoError(t, w.DeleteRange(1, 59))
			}
		}
	})
}
