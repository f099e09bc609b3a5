package cutoff

import (
	"sync"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm/wire"
)

// scrapeTimesMax bounds each list of a gapMeter.
const scrapeTimesMax = 1 << 17

// gapMeter finds the largest gap that a switchover has left. Only samples of scrapes count, which have the time of an
// `up`: a series with timestamps of its own, or the result of a slow rule, has long pauses without any switchover. In a
// group without `up` all samples count.
type gapMeter struct {
	hasUp   atomic.Bool
	largest atomic.Int64

	mu      sync.Mutex
	scrapes map[int64]bool  // times of the new source's `up`
	waiting map[int64]int64 // by the time of a first sample, whose `up` may be in another shard: its gap
}

// noteScrapes notes the times of `up` in a request of the new source.
func (m *gapMeter) noteScrapes(r *wire.Request) {
	for i := range r.Series {
		if r.Series[i].IsUp() {
			m.hasUp.Store(true)
			r.Times(i, m.noteScrape)
		}
	}
}

func (m *gapMeter) noteScrape(at int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scrapes == nil || len(m.scrapes) == scrapeTimesMax {
		m.scrapes = map[int64]bool{}
	}
	m.scrapes[at] = true
	m.largest.Store(max(m.largest.Load(), m.waiting[at]))
	delete(m.waiting, at)
}

// noteGap notes the gap before the first sample of a series.
func (m *gapMeter) noteGap(first, gap int64) {
	if gap <= m.largest.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scrapes[first] || !m.hasUp.Load() {
		m.largest.Store(max(m.largest.Load(), gap))
		return
	}
	if m.waiting == nil || len(m.waiting) == scrapeTimesMax {
		m.waiting = map[int64]int64{}
	}
	m.waiting[first] = max(m.waiting[first], gap)
}

// awaitsScrapes says whether a gap waits for the `up` of its first sample.
func (m *gapMeter) awaitsScrapes() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.waiting) > 0
}

// NoteFirstSample gets the oldest sample time that a request of the new source has for a series. The first call for a series measures the
// gap: the time since the last sample of the old source.
func (c *Cutoffs) NoteFirstSample(hash uint64, first int64) {
	before := c.series.setFlag(hash, hasBegun)
	if !before.has(isLogged) || before.has(hasBegun) {
		return
	}
	// The series counts after its gap is noted, so that IsGapMeasured sees that gap waiting.
	defer c.begun.Add(1)
	if c.backfilledUpTo(hash) != none { // an earlier leader has seen the first sample of the new source
		return
	}
	if !before.has(isEnded) { // a series that had ended is not missing
		c.gaps.noteGap(first, first-before.time())
	}
}

// LargestGap returns the largest gap so far, in milliseconds.
func (c *Cutoffs) LargestGap() int64 { return c.gaps.largest.Load() }

// IsGapMeasured says whether no later request can change the largest gap: the new source has sent each series that the old one had,
// and the `up` of those first samples.
func (c *Cutoffs) IsGapMeasured() bool {
	return c.begun.Load() == int64(c.series.count) && !c.gaps.awaitsScrapes()
}
