package wal_test

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

func benchLogs(n, size int) []*raft.Log {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(i * 7)
	}
	logs := make([]*raft.Log, n)
	for i := range logs {
		logs[i] = &raft.Log{Term: 1, Data: data}
	}
	return logs
}

// BenchmarkAppend stores group commits, each with one fdatasync. It also compacts the log, so that segments are used again as in a running
// node.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{10 << 10, 40 << 10} {
		for _, n := range []int{1, 8, 64} {
			b.Run(fmt.Sprintf("%dKB/%d", size>>10, n), func(b *testing.B) {
				w := mustOpen(b, wal.Options{Dir: b.TempDir()})
				defer mustClose(b, w)
				store(b, w, n, size)
			})
		}
	}
}

func store(b *testing.B, w *wal.WAL, n, size int) {
	b.Helper()
	logs := benchLogs(n, size)
	keep := uint64(128<<20) / uint64(size)
	b.SetBytes(int64(n * size))
	b.ReportAllocs()
	next, compacted := uint64(1), uint64(0)
	for b.Loop() {
		fresh := make([]raft.Log, n) // new entries each time, as from Raft: the cache keeps the pointers
		for i, l := range logs {
			fresh[i] = *l
			fresh[i].Index = next
			logs[i] = &fresh[i]
			next++
		}
		expect.NoError(b, w.StoreLogs(logs))
		if next-compacted > 2*keep {
			compacted = next - keep
			expect.NoError(b, w.DeleteRange(1, compacted))
		}
	}
}

// BenchmarkRead reads entries of 10 KB one after another: from the cache, through a Reader's buffer, and through GetLog from disk.
func BenchmarkRead(b *testing.B) {
	const size, count = 10 << 10, 10000
	for _, bm := range []struct {
		name  string
		cache int64
		get   bool
	}{{"hot", 256 << 20, false}, {"cold", -1, false}, {"get-cold", -1, true}} {
		b.Run(bm.name, func(b *testing.B) {
			w := mustOpen(b, wal.Options{Dir: b.TempDir(), CacheBytes: bm.cache})
			defer mustClose(b, w)
			for from := uint64(1); from <= count; from += 100 {
				logs := benchLogs(100, size)
				for i, l := range logs {
					l.Index = from + uint64(i)
				}
				expect.NoError(b, w.StoreLogs(logs))
			}
			b.SetBytes(size)
			b.ReportAllocs()
			r := w.Reader(1)
			defer func() { r.Close() }()
			next := uint64(0)
			var l raft.Log
			for b.Loop() {
				if next++; next > count {
					next = 1
					r.Close()
					r = w.Reader(1)
				}
				var err error
				if bm.get {
					err = w.GetLog(next, &l)
				} else {
					_, err = r.Next(count)
				}
				expect.NoError(b, err)
			}
		})
	}
}

// BenchmarkOpen opens a log of 32 sealed segments (2 GB) and a half full tail.
func BenchmarkOpen(b *testing.B) {
	o := wal.Options{Dir: b.TempDir()}
	w := mustOpen(b, o)
	next := uint64(1)
	for w.Info().Segments < 33 || w.Info().Bytes%(64<<20) < 32<<20 {
		logs := benchLogs(64, 128<<10)
		for _, l := range logs {
			l.Index = next
			next++
		}
		expect.NoError(b, w.StoreLogs(logs))
	}
	mustClose(b, w)
	for b.Loop() {
		mustClose(b, mustOpen(b, o))
	}
}
