package wal

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The cache has the newest entries, and as many as fit into its size.
func TestCacheIsBounded(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	const most = 20000
	c := newEntryCache(most)
	next, low := uint64(1), uint64(1) // entries [low, next) were put and not truncated
	for range 20000 {
		if rng.IntN(50) == 0 && next > low {
			next -= rng.Uint64N(next - low)
			c.truncate(next)
		}
		if rng.IntN(500) == 0 {
			next += 100
			low = next
		}
		size := rng.IntN(3000)
		if rng.IntN(100) == 0 {
			size = most // more than the cache takes
		}
		c.put(&raft.Log{Index: next, Data: make([]byte, size)})
		next++
		var bytes int64
		held := 0
		for i := range c.slots {
			if l := c.slots[i].Load(); l != nil {
				bytes += entryBytes(l)
				held++
				if l.Index < low || l.Index >= next {
					t.Fatalf("holds %d, but only %d..%d exist", l.Index, low, next-1)
				}
			}
		}
		if bytes > most || bytes != c.bytes || uint64(held) != c.next-c.low {
			t.Fatalf("%d entries of %d bytes held; counted %d entries, %d bytes", held, bytes, c.next-c.low, c.bytes)
		}
		if (c.get(next-1) == nil) != (size == most) {
			t.Fatalf("the newest entry, of %d bytes, is held: %v", size, size == most)
		}
	}
}

func TestCacheTakesAllItsMemoryOnlyAtAHighRate(t *testing.T) {
	const most, size = 8 << 20, 128 << 10
	for pause, want := range map[time.Duration]uint64{time.Millisecond: 64, 50 * time.Millisecond: 21, time.Minute: 9} {
		c, at := newEntryCache(most), time.Unix(1e9, 0)
		for index := range uint64(100) {
			at = at.Add(pause)
			c.put(&raft.Log{Index: index + 1, Data: make([]byte, size-cachedEntryOverhead), AppendedAt: at})
		}
		if held := c.next - c.low; held != want {
			t.Errorf("with an entry every %v, the cache holds %d entries, want %d", pause, held, want)
		}
	}
}
