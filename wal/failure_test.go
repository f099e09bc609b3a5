package wal_test

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

var errDisk = errors.New("input/output error")

// WAL-7: any disk operation fails. The call returns an error, Fatal is called once, and the log stores nothing more. All entries that were
// acknowledged before are there after the next start.
func TestEveryFailedStepIsFatalOnce(t *testing.T) {
	steps := []wal.Op{
		wal.OpRollHeader, wal.OpRollSync, wal.OpRollRename, wal.OpRollSyncDir, wal.OpAppendWrite, wal.OpAppendSync, wal.OpFirstWrite,
		wal.OpFirstSync, wal.OpEndWrite, wal.OpTrim, wal.OpRecycleRename, wal.OpRecycleSyncDir, wal.OpRecycleResize,
		wal.OpRecycleRemove, wal.OpSpareAllocate, wal.OpSpareSync, wal.OpSpareSyncDir,
	}
	for _, op := range steps {
		for _, cause := range []error{errDisk, syscall.EIO} {
			failOnce(t, op, cause)
		}
	}
}

func failOnce(t *testing.T, op wal.Op, cause error) {
	t.Helper()
	fsys := newMemFS()
	o := inPlace(fsys)
	var fatal []error
	o.Fatal = func(err error) { fatal = append(fatal, err) }
	w := mustOpen(t, o)
	s := newScript(11, 2500)
	var m, after model
	fsys.failAt(op, cause)
	for range 400 {
		st := s.next(m)
		after = st.apply(m)
		if err := st.run(w); err != nil {
			if !errors.Is(err, cause) {
				t.Fatalf("%s: want the cause in the error, got %v", op, err)
			}
			break
		}
		m = after
	}
	if len(fatal) != 1 || !errors.Is(fatal[0], cause) {
		t.Fatalf("%s: want Fatal once with the cause, got %v", op, fatal)
	}
	fsys.fail = nil
	if err := w.StoreLog(&raft.Log{Index: m.last() + 1}); !errors.Is(err, cause) {
		t.Fatalf("%s: stored after a failure: %v", op, err)
	}
	if err := w.DeleteRange(m.first(), m.last()); !errors.Is(err, cause) {
		t.Fatalf("%s: deleted after a failure: %v", op, err)
	}
	if err := w.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
		t.Fatal(err)
	}
	w = mustOpen(t, inPlace(fsys))
	defer mustClose(t, w)
	if err := diff(w, m); err != nil && diff(w, after) != nil {
		t.Fatalf("%s: after the next start: %v", op, err)
	}
}

// WAL-10: on a full disk the log uses the rest of its last segment and its spares. Only then it fails, and calls Fatal once. Opening and
// compaction need no space, and the log uses the space that compaction frees.
func TestFullDisk(t *testing.T) {
	fsys := newMemFS()
	o := inPlace(fsys)
	var fatal []error
	o.Fatal = func(err error) { fatal = append(fatal, err) }
	w := mustOpen(t, o)
	last := uint64(0)
	store := func() error {
		err := w.StoreLogs(sized(last+1, 1, 1000, 1))
		if err == nil {
			last++
		}
		return err
	}
	expect.NoError(t, store())
	fsys.limited, fsys.space = true, 0
	for range 300 {
		expect.NoError(t, store())
		if last > 8 {
			expect.NoError(t, w.DeleteRange(1, last-7))
		}
	}
	var err error
	for tries := 0; err == nil && tries < 300; tries++ {
		err = store()
	}
	if !errors.Is(err, syscall.ENOSPC) || len(fatal) != 1 || !errors.Is(fatal[0], syscall.ENOSPC) {
		t.Fatalf("want ENOSPC and Fatal once, got %v and %v", err, fatal)
	}
	mustClose(t, w)
	w = mustOpen(t, inPlace(fsys))
	defer mustClose(t, w)
	if got, _ := w.LastIndex(); got != last {
		t.Fatalf("last index: want %d, got %d", last, got)
	}
}

// A disk operation hangs while the log appends entries, or while it makes room for them. Fatal is called, although the operation has not
// returned.
func TestHangingDiskIsFatal(t *testing.T) {
	for _, op := range []wal.Op{wal.OpAppendSync, wal.OpRollSync} {
		t.Run(string(op), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var hang time.Duration
				o := inPlace(slowFS(op, &hang))
				fatal := make(chan error, 2)
				o.Fatal = func(err error) { fatal <- err }
				w := mustOpen(t, o)
				expect.NoError(t, w.StoreLog(&raft.Log{Index: 1}))
				hang = 6 * time.Second
				began := time.Now()
				stored := make(chan error)
				go func() {
					next := []*raft.Log{{Index: 2, Data: make([]byte, wal.SegmentBytesMin)}} // needs a new segment
					w.Room(next, 0)
					stored <- w.StoreLogs(next)
				}()
				err := <-fatal
				if d := time.Since(began); d != 5*time.Second {
					t.Errorf("want Fatal after 5s, got it after %s", d)
				}
				if got := <-stored; !errors.Is(got, err) {
					t.Errorf("an append that hung: want %v, got %v", err, got)
				}
				if last, _ := w.LastIndex(); last != 1 || len(fatal) != 0 {
					t.Errorf("last index %d, %d more fatal failures", last, len(fatal))
				}
				mustClose(t, w)
			})
		})
	}
}

// A write that has merely taken long leaves nothing in doubt, so the log goes on.
func TestHangingDiskIsFatalOnlyOnceTheLogMayNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := time.Minute
		o := inPlace(slowFS(wal.OpAppendSync, &hang))
		began := time.Now()
		o.MayWaitForDisk = func() bool { return time.Since(began) < 90*time.Second }
		fatal := make(chan time.Duration, 2)
		o.Fatal = func(error) { fatal <- time.Since(began) }
		w := mustOpen(t, o)
		stalled := make(chan time.Duration)
		time.AfterFunc(7500*time.Millisecond, func() { stalled <- w.Stalled() })
		expect.NoError(t, w.StoreLog(&raft.Log{Index: 1}))
		expect.Equal(t, "stalled during the write", <-stalled, 7*time.Second)
		expect.Equal(t, "stalled after it", w.Stalled(), 0)

		expect.Error(t, w.StoreLog(&raft.Log{Index: 2}), nil, "the disk hangs")
		expect.Equal(t, "time of Fatal", <-fatal, 90*time.Second)
		expect.Equal(t, "more calls of Fatal", len(fatal), 0)
		mustClose(t, w)
	})
}

// Any number of slow writes does not call Fatal, as long as none of them hangs.
func TestSlowDiskIsNotFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := 4 * time.Second
		o := inPlace(slowFS(wal.OpAppendSync, &hang))
		o.Fatal = func(err error) { t.Error(err) }
		w := mustOpen(t, o)
		for index := uint64(1); index <= 5; index++ {
			if err := w.StoreLog(&raft.Log{Index: index}); err != nil {
				t.Error(err)
			}
		}
		mustClose(t, w)
	})
}

// slowFS returns a file system in which one kind of operation takes the given time.
func slowFS(op wal.Op, hang *time.Duration) wal.FS {
	fsys := newMemFS()
	fsys.fail = func(at wal.Op) error {
		if at == op {
			time.Sleep(*hang)
		}
		return nil
	}
	return fsys
}

// A log without a Fatal function panics when a write fails.
func TestFatalDefaultsToPanic(t *testing.T) {
	fsys := newMemFS()
	o := inPlace(fsys)
	o.Fatal = nil
	w := mustOpen(t, o)
	defer mustClose(t, w)
	fsys.failAt(wal.OpAppendWrite, errDisk)
	defer func() {
		if err, ok := recover().(error); !ok || !errors.Is(err, errDisk) {
			t.Errorf("want a panic with the cause, got %v", err)
		}
	}()
	_ = w.StoreLogs(entries(1, 1))
}
