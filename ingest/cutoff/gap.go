package cutoff

import (
	"sync"
	"sync/atomic"

	"github.com/highlander-io/highlander/internal/wire"
)

// scrapeTimesMax limits the size of each map in a gapMeter.
const scrapeTimesMax = 1 << 17

// gapMeter finds the largest gap that a switchover has left. It counts only scraped samples, which have the same
// timestamp as an `up` sample: a series with its own timestamps, or the result of a slow rule, has long pauses even
// without a switchover. In a group without `up`, all samples count.
type gapMeter struct {
	hasUp   atomic.Bool
	largest atomic.Int64

	mu      sync.Mutex
	scrapes map[int64]bool  // times of the new source's `up`
	waiting map[int64]int64 // gaps by the time of the first sample, whose `up` may be in another shard
}

// noteScrapes records the times of `up` in a request of the new source. Only a gap that ends at such a time belongs to
// a scraped series, and counts towards the largest gap.
func (m *gapMeter) noteScrapes(r *wire.Request) {
	for i := range r.Series {
		if r.Series[i].IsUp() {
			m.hasUp.Store(true)
			r.Times(i, m.noteScrape)
		}
	}
}

// noteScrape records the time of an `up` of the new source. A gap that ends at that time is now known to belong to a
// scraped series, and counts. A full map is discarded, to bound the memory.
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

// noteGap records the gap, in milliseconds, before the new source's first sample of a series, whose time is first. It
// counts only if the series is scraped, so it waits for an `up` with the same timestamp, unless the group has no `up`.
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

// awaitsScrapes reports whether any gap is still waiting for the `up` sample of the scrape that ended it.
func (m *gapMeter) awaitsScrapes() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.waiting) > 0
}

// NoteFirstSample records the oldest sample time of a series in a request of the new source. The first call for a
// series measures its gap: the time since the former source's last sample.
func (c *Cutoffs) NoteFirstSample(hash uint64, first int64) {
	before := c.series.setFlag(hash, hasBegun)
	if !before.has(isLogged) || before.has(hasBegun) {
		return
	}
	// Count the series only after its gap is recorded, so that IsGapMeasured sees the waiting gap.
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

// IsGapMeasured reports whether the largest gap is final: the new source has sent every series that the former source
// had, and the `up` samples that belong to their first samples.
func (c *Cutoffs) IsGapMeasured() bool {
	return c.begun.Load() == int64(c.series.count) && !c.gaps.awaitsScrapes()
}
