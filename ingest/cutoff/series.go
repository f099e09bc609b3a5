package cutoff

import (
	"math/bits"
	"runtime"
	"sync/atomic"

	"github.com/highlander-io/highlander/ingest/offheap"
)

// newest is the newest sample of a series in the log: its time in the upper bits, then a fingerprint of its value, and
// flags. It is zero for a series that the log lacks.
type newest int64

const (
	isLogged  newest = 1 << iota
	isEnded          // the sample is a stale marker
	isOfOther        // it is from a source that was current before the one that is replaced
	hasBegun         // the new source has sent a later sample
	isCopied         // the new source has sent the same sample; see pushed.go

	fingerprintMask newest = 0xffe0 // zero unless the series may be pushed

	flagBits = 16
	timeMin  = -1 << (63 - flagBits)
)

// newestAt returns the entry for a logged sample at a time. The time is clamped to the 48 bits that are available.
func newestAt(ms int64) newest { return newest(min(max(ms, timeMin), -timeMin-1)<<flagBits) | isLogged }

// time returns the time of the series' newest sample in the log, in Unix milliseconds. The lower bits hold the
// fingerprint and the flags.
func (n newest) time() int64 { return int64(n) >> flagBits }

func (n newest) has(flag newest) bool { return n&flag != 0 }

// seriesSet holds the newest sample of each series by hash, in 20 to 30 bytes per series. It is safe for concurrent use
// once no more series are added. Requests may use it for an unknown time, so it is freed when it is garbage collected.
type seriesSet struct {
	lists *offheap.Lists
	slots []slot // open addressing
	count int
}

type slot struct {
	hash   uint64
	newest int64
}

// newSeriesSet returns an empty hash table of series. As it grows, its slots may be allocated outside the Go heap, so a
// cleanup frees them when the set is garbage collected.
func newSeriesSet() *seriesSet {
	s := &seriesSet{lists: new(offheap.Lists), slots: make([]slot, 1)}
	runtime.AddCleanup(s, (*offheap.Lists).FreeAll, s.lists)
	return s
}

// find returns the slot of a series, or the empty one that it would get.
func (s *seriesSet) find(hash uint64) *slot {
	first, _ := bits.Mul64(hash, uint64(len(s.slots)))
	for at := int(first); ; at++ {
		if at == len(s.slots) {
			at = 0
		}
		if found := &s.slots[at]; found.hash == hash || atomic.LoadInt64(&found.newest) == 0 {
			return found
		}
	}
}

// get returns the entry of a series, or zero if it is unknown. KeepAlive prevents the off-heap slots from being freed
// during the read.
func (s *seriesSet) get(hash uint64) newest {
	n := atomic.LoadInt64(&s.find(hash).newest)
	runtime.KeepAlive(s)
	return newest(n)
}

// reserve makes room for the given total number of series.
func (s *seriesSet) reserve(series int) {
	size := series + series/4 + 1
	if size <= len(s.slots) {
		return
	}
	old := s.slots
	size = max(size, len(old)+len(old)/2)
	s.slots = offheap.Make[slot](s.lists, size, size)
	for _, moved := range old {
		if moved.newest != 0 {
			*s.find(moved.hash) = moved
		}
	}
	offheap.Free(s.lists, old)
	runtime.KeepAlive(s)
}

// raise records a sample of a series if it is newer than the known one.
func (s *seriesSet) raise(hash uint64, n newest) {
	found := s.find(hash)
	if found.newest == 0 {
		s.count++
		s.reserve(s.count)
		*s.find(hash) = slot{hash, int64(n)}
	} else if n.time() > newest(found.newest).time() {
		found.newest = int64(n)
	}
	runtime.KeepAlive(s)
}

// setFlag sets a flag of a known series, and returns the series as it was before.
func (s *seriesSet) setFlag(hash uint64, flag newest) (before newest) {
	found := s.find(hash)
	if before = newest(atomic.LoadInt64(&found.newest)); before.has(isLogged) && !before.has(flag) {
		before = newest(atomic.OrInt64(&found.newest, int64(flag)))
	}
	runtime.KeepAlive(s)
	return before
}
