package wal_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// onDisk returns the directory of a log with several segments, and its entries.
func onDisk(t *testing.T) (string, model) {
	t.Helper()
	dir := t.TempDir()
	w := mustOpen(t, wal.Options{Dir: dir, SegmentBytes: wal.SegmentBytesMin})
	defer mustClose(t, w)
	s := newScript(4, 900)
	var m model
	for range 40 {
		st := s.storeStep(m.last())
		if m.last() == 0 {
			st = step{store: []*raft.Log{s.entry(3)}}
		}
		m = st.do(t, w, m)
	}
	st := step{low: 1, high: 5}
	expect.NoError(t, st.run(w))
	return dir, st.apply(m)
}

func TestInspectDescribesEachSegment(t *testing.T) {
	dir, m := onDisk(t)
	before := contents(t, dir)
	l, err := wal.Inspect(dir)
	expect.NoError(t, err)
	if l.FirstIndex != m.first() || l.LastIndex != m.last() || l.Segments != len(l.Files) || l.Segments < 3 || l.Spares < 1 || l.TornIndex != 0 {
		t.Errorf("got %+v for %d..%d", l, m.first(), m.last())
	}
	for i, f := range l.Files {
		if i > 0 && f.First != l.Files[i-1].Last+1 {
			t.Errorf("segment %d begins with %d, the one before ends with %d", f.ID, f.First, l.Files[i-1].Last)
		}
		if f.Sealed != (i < len(l.Files)-1) || f.Bytes <= wal.FrameStart || f.DiskBytes < f.Bytes {
			t.Errorf("got %+v", f)
		}
	}
	w := mustOpen(t, wal.Options{Dir: dir, SegmentBytes: wal.SegmentBytesMin}.WithoutGoroutines())
	if got := w.Info(); got != l.Info {
		t.Errorf("inspected %+v, open %+v", l.Info, got)
	}
	mustClose(t, w)
	for name, data := range contents(t, dir) {
		if string(before[name]) != string(data) {
			t.Errorf("%s was changed", name)
		}
	}
}

func TestDumpReturnsEntriesInRange(t *testing.T) {
	dir, m := onDisk(t)
	tests := []struct{ from, to, first, last uint64 }{
		{0, 0, m.first(), m.last()},
		{1, 1 << 60, m.first(), m.last()},
		{20, 30, 20, 30},
		{m.last(), 0, m.last(), m.last()},
	}
	for _, tt := range tests {
		next := tt.first
		err := wal.Dump(dir, tt.from, tt.to, func(e wal.Entry) error {
			want := m.logs[e.Index-m.first()]
			if e.Index != next || string(e.Data) != string(want.Data) || e.Term != want.Term || e.Type != want.Type {
				t.Errorf("want %d, got %+v", next, e)
			}
			next++
			return nil
		})
		if err != nil || next != tt.last+1 {
			t.Errorf("%d to %d: ended before %d, %v", tt.from, tt.to, next, err)
		}
	}
	stop := errors.New("enough")
	calls := 0
	if err := wal.Dump(dir, 0, 0, func(wal.Entry) error { calls++; return stop }); err != stop || calls != 1 {
		t.Errorf("want the callback's own error after one call, got %v after %d", err, calls)
	}
	if err := wal.Dump(dir, m.last()+1, 0, func(wal.Entry) error { return stop }); err != nil {
		t.Errorf("nothing to dump: %v", err)
	}
}

func TestVerifyFindsEveryDamage(t *testing.T) {
	dir, m := onDisk(t)
	r, err := wal.Verify(dir)
	if err != nil || len(r.Problems) != 0 || r.FirstIndex != m.first() || r.LastIndex != m.last() || r.Entries != m.last()-2 {
		t.Fatalf("%d..%d: got %+v, %v", m.first(), m.last(), r, err)
	}
	l, err := wal.Inspect(dir)
	expect.NoError(t, err)
	tail := l.Files[len(l.Files)-1]
	flip(t, l.Files[1].Path, wal.FrameStart+wal.FrameHeaderBytes+1)
	flip(t, l.Files[2].Path, 30)
	flip(t, tail.Path, wal.FrameStart+wal.FrameHeaderBytes+1) // a later group commit follows
	r, err = wal.Verify(dir)
	expect.NoError(t, err)
	var got [][4]any
	for _, p := range r.Problems {
		var bad *wal.CorruptError
		if !errors.As(p.Err, &bad) || bad.Want == bad.Got {
			t.Fatalf("got %+v", p)
		}
		got = append(got, [4]any{bad.Segment, bad.Offset, bad.Index, bad.Field})
	}
	if want := [][4]any{
		{l.Files[1].ID, int64(wal.FrameStart), l.Files[1].First, "checksum"},
		{l.Files[2].ID, int64(0), l.Files[2].First, "header checksum"},
		{tail.ID, int64(wal.FrameStart), tail.First, "checksum"},
	}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	n := uint64(0) // what is whole is shown, then the damage is told
	if err := wal.Dump(dir, 0, 0, func(wal.Entry) error { n++; return nil }); err == nil || n != l.Files[0].Last-m.first()+1 {
		t.Errorf("dump shows %d entries, then %v", n, err)
	}
	expect.NoError(t, os.Remove(l.Files[0].Path))
	if r, err = wal.Verify(dir); err != nil || len(r.Problems) != 1 {
		t.Errorf("lowest segment missing: got %+v, %v", r, err)
	}
	if _, err := wal.Verify(filepath.Join(dir, "nowhere")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}

func flip(t *testing.T, path string, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	expect.NoError(t, err)
	defer f.Close()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, off); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, off); err != nil {
		t.Fatal(err)
	}
}

// Inspect and Verify read the directory of a running node, and never report damage. Meanwhile the node appends entries and deletes
// segments.
func TestInspectBesideAWriter(t *testing.T) {
	rounds := 60
	if testing.Short() {
		rounds = 15
	}
	for _, test := range []struct {
		group        int
		long, retain uint64
		rounds       int
	}{{1, 1, 200, rounds}, {60, 60000, 1 << 60, 3}} {
		dir := t.TempDir()
		w := mustOpen(t, wal.Options{Dir: dir, SegmentBytes: wal.SegmentBytesMin})
		last := uint64(0)
		write := func() (err error) {
			var logs []*raft.Log
			for range test.group {
				last++
				logs = append(logs, stampedEntry(last, 0))
			}
			if err = w.StoreLogs(logs); err == nil && last%40 == 0 && last > test.retain {
				err = w.DeleteRange(1, last-test.retain)
			}
			return err
		}
		for last < test.long {
			expect.NoError(t, write())
		}
		stop := writeBeside(t, write)
		for range test.rounds {
			if r, err := wal.Verify(dir); err != nil || len(r.Problems) > 0 {
				t.Errorf("verify: %+v, %v", r, err)
			}
			if _, err := wal.Inspect(dir); err != nil {
				t.Errorf("inspect: %v", err)
			}
			if err := wal.Dump(dir, 0, 0, func(e wal.Entry) error { return checkStamp(e.Index, e.Term, e.Data) }); err != nil {
				t.Errorf("dump: %v", err)
			}
		}
		stop()
		mustClose(t, w)
	}
}

// writeBeside calls write again and again in a goroutine, until stop is called.
func writeBeside(t *testing.T, write func() error) (stop func()) {
	var stopped atomic.Bool
	written := make(chan error)
	go func() {
		var err error
		for !stopped.Load() && err == nil {
			err = write()
		}
		written <- err
	}()
	return func() {
		stopped.Store(true)
		expect.NoError(t, <-written)
	}
}
