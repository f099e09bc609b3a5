package wal_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

func TestReaderReturnsEntriesUpToLimit(t *testing.T) {
	for _, cache := range []int64{-1, 1 << 20} {
		t.Run(fmt.Sprintf("cache %d", cache), func(t *testing.T) {
			o := inPlace(newMemFS())
			o.CacheBytes = cache
			w := mustOpen(t, o)
			defer mustClose(t, w)
			if _, err := w.Reader(0).Next(99); err != io.EOF {
				t.Fatalf("want io.EOF, got %v", err)
			}
			r := w.Reader(10)
			defer r.Close()
			checkNext := func(limit, want uint64, wantErr error) {
				t.Helper()
				e, err := r.Next(limit)
				if !errors.Is(err, wantErr) || (wantErr != nil && err != wantErr) || (err == nil && e.Index != want) {
					t.Fatalf("limit %d: want %d, %v; got %d, %v", limit, want, wantErr, e.Index, err)
				}
			}
			checkNext(99, 0, io.EOF) // empty log
			expect.NoError(t, w.StoreLogs(entries(10, 13)))
			checkNext(9, 0, io.EOF)
			checkNext(10, 10, nil)
			checkNext(10, 0, io.EOF)
			checkNext(12, 11, nil)
			// Above the limit may be replaced, and the reader must not have kept the old one.
			expect.NoError(t, w.DeleteRange(12, 13))
			checkNext(13, 0, io.EOF)
			expect.NoError(t, w.StoreLogs([]*raft.Log{{Index: 12, Term: 9, Data: []byte("new")}}))
			e, err := r.Next(12)
			if err != nil || e.Term != 9 || string(e.Data) != "new" {
				t.Fatalf("want the replacement, got %+v, %v", e, err)
			}
			expect.NoError(t, w.StoreLogs(entries(13, 20)))
			expect.NoError(t, w.DeleteRange(1, 15))
			checkNext(20, 0, wal.ErrReclaimed)
			expect.NoError(t, w.DeleteRange(1, 20))
			expect.NoError(t, w.StoreLogs(entries(100, 101)))
			checkNext(20, 0, wal.ErrReclaimed)
		})
	}
}

// A reader has read ahead beyond its limit, and these entries are then deleted and replaced. The reader returns the new entries.
func TestReaderForgetsWhatWasCut(t *testing.T) {
	for cut := uint64(2); cut <= 40; cut++ {
		w := mustOpen(t, inPlace(newMemFS()))
		m := step{store: sized(1, 40, 400, 1)}.do(t, w, model{})
		r := w.Reader(1)
		read := func(from, to uint64) {
			t.Helper()
			for _, want := range m.logs[from-1 : to] {
				if e, err := r.Next(to); err != nil || e.Index != want.Index || e.Term != want.Term {
					t.Fatalf("cut at %d: entry %d: want term %d, got %+v, %v", cut, want.Index, want.Term, e, err)
				}
			}
		}
		read(1, cut-1)
		m = step{low: cut, high: 40}.do(t, w, m)
		m = step{store: sized(cut, int(41-cut), 400, 2)}.do(t, w, m)
		read(cut, 40)
		r.Close()
		mustClose(t, w)
	}
}

// stampedEntry returns an entry whose data contains its index and term, so that a reader can check them.
func stampedEntry(index, term uint64) *raft.Log {
	data := bytes.Repeat([]byte{byte(index*31 + term)}, 100+int(index*37%1500))
	binary.LittleEndian.PutUint64(data, index)
	binary.LittleEndian.PutUint64(data[8:], term)
	return &raft.Log{Index: index, Term: term, Data: data}
}

func checkStamp(index, term uint64, data []byte) error {
	if want := stampedEntry(index, term); !bytes.Equal(want.Data, data) {
		return fmt.Errorf("entry %d of term %d holds something else", index, term)
	}
	return nil
}

// WAL-5, WAL-8: readers run beside a writer that appends, deletes and uses segments again. They get each entry unchanged, or an error.
// There is no cache, so all reads go to files that are being overwritten.
func TestConcurrentReaders(t *testing.T) {
	rounds := uint64(1500)
	if testing.Short() {
		rounds = 300
	}
	readBesideWriter(t, wal.Options{Dir: "/wal", FS: newMemFS()}, rounds)
	readBesideWriter(t, wal.Options{Dir: t.TempDir()}, rounds/10)
}

func readBesideWriter(t *testing.T, o wal.Options, rounds uint64) {
	t.Helper()
	o.SegmentBytes, o.CacheBytes = wal.SegmentBytesMin, -1
	o.Fatal = func(err error) { t.Errorf("fatal: %v", err) }
	w := mustOpen(t, o)
	var stop atomic.Bool
	var committed, read atomic.Uint64
	var group sync.WaitGroup
	for id := range uint64(2) {
		group.Go(func() {
			var l raft.Log
			for i := uint64(0); !stop.Load(); i++ {
				first, _ := w.FirstIndex()
				last, _ := w.LastIndex()
				index := first + (i*(2+id))%(last-first+2)
				switch err := w.GetLog(index, &l); {
				case err == nil:
					read.Add(1)
					if err := checkStamp(index, l.Term, l.Data); err != nil {
						t.Error(err)
					}
				case err != raft.ErrLogNotFound:
					t.Errorf("get %d: %v", index, err)
				}
			}
		})
	}
	group.Go(func() {
		r := w.Reader(1)
		for !stop.Load() {
			switch e, err := r.Next(committed.Load()); {
			case err == nil:
				read.Add(1)
				if err := checkStamp(e.Index, e.Term, e.Data); err != nil {
					t.Error(err)
				}
			case errors.Is(err, wal.ErrReclaimed):
				r.Close()
				first, _ := w.FirstIndex()
				r = w.Reader(first)
			case !errors.Is(err, io.EOF):
				t.Errorf("read: %v", err)
			}
		}
		r.Close()
	})
	churn(t, w, &committed, rounds)
	stop.Store(true)
	group.Wait()
	mustClose(t, w)
	if read.Load() == 0 {
		t.Error("nothing was read")
	}
}

func churn(t *testing.T, w *wal.WAL, committed *atomic.Uint64, rounds uint64) {
	t.Helper()
	next := uint64(1)
	for round := range rounds {
		var logs []*raft.Log
		for range 1 + round%4 {
			logs = append(logs, stampedEntry(next, round))
			next++
		}
		err := w.StoreLogs(logs)
		if round%7 == 0 && next > committed.Load()+2 {
			next -= (next - committed.Load()) / 2
			err = errors.Join(err, w.DeleteRange(next, next+100))
		}
		if round%5 == 0 {
			committed.Store(next - 1)
		}
		if first, _ := w.FirstIndex(); round%11 == 0 && committed.Load() > first+60 {
			err = errors.Join(err, w.DeleteRange(first, committed.Load()-60))
		}
		expect.NoError(t, err)
	}
}

// A segment is freed and overwritten just before a reader reads it. The read fails, but the node does not end.
func TestReadOfRecycledSegmentIsNotFatal(t *testing.T) {
	for _, reset := range []bool{false, true} {
		var beforeRead func() // called once, ahead of the next read
		fsys := newMemFS()
		fsys.fail = func(op wal.Op) error {
			if now := beforeRead; now != nil && op == wal.OpRead {
				beforeRead = nil
				now()
			}
			return nil
		}
		o := inPlace(fsys)
		o.Fatal = func(err error) { t.Errorf("fatal: %v", err) }
		w := mustOpen(t, o)
		next := uint64(1)
		fill := func() {
			for range 60 {
				if err := w.StoreLog(stampedEntry(next, 1)); err != nil {
					t.Error(err)
				}
				next++
			}
		}
		recycle := func() {
			high := next - 2
			if reset {
				high++
			}
			if err := w.DeleteRange(1, high); err != nil {
				t.Error(err)
			}
			fill() // overwrites the spares
		}
		fill()
		beforeRead = recycle
		if err := w.GetLog(next-60, new(raft.Log)); err != raft.ErrLogNotFound {
			t.Errorf("get: want raft.ErrLogNotFound, got %v", err)
		}
		first, _ := w.FirstIndex()
		r := w.Reader(first)
		beforeRead = recycle
		if _, err := r.Next(next - 1); err != wal.ErrReclaimed {
			t.Errorf("reader: want ErrReclaimed, got %v", err)
		}
		mustClose(t, w)
	}
}

// After Open the log is read in large reads, and each part once: by a Reader, by GetLog with one index after another, and by Raft for a
// follower that is behind. Raft reads the entry before each request a second time.
func TestSequentialReadsAreCheap(t *testing.T) {
	fsys := newMemFS()
	o := inPlace(fsys)
	o.SegmentBytes = 1 << 20
	w := mustOpen(t, o)
	for index := uint64(1); index <= 400; index++ {
		expect.NoError(t, w.StoreLog(&raft.Log{Index: index, Data: make([]byte, 10<<10)}))
	}
	total := int(w.Info().Bytes)
	get := func(index uint64) { expect.NoError(t, w.GetLog(index, new(raft.Log))) }
	for name, read := range map[string]func(){
		"reader": func() {
			r := w.Reader(1)
			defer r.Close()
			for range 400 {
				_, err := r.Next(400)
				expect.NoError(t, err)
			}
		},
		"get": func() {
			for index := uint64(1); index <= 400; index++ {
				get(index)
			}
		},
		"follower": func() {
			for index := uint64(1); index <= 400; index++ {
				if index%64 == 0 {
					get(index - 1)
				}
				get(index)
			}
		},
	} {
		mustClose(t, w)
		w = mustOpen(t, o)
		fsys.readBytes, fsys.reads = 0, 0
		read()
		most := total * 11 / 10
		if name == "follower" {
			most = total * 3 / 2
		}
		if fsys.readBytes > most || fsys.reads > 40 {
			t.Errorf("%s: %d bytes in %d reads for a log of %d bytes", name, fsys.readBytes, fsys.reads, total)
		}
	}
	mustClose(t, w)
}
