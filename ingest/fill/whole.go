package fill

import (
	"math"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file determines whether a scrape is whole: whether all shards of its source have sent their part of it.

// fullness describes the fullest scrapes of a target by any source, in this period of Expire and in the last one that had any.
type fullness struct {
	now, before fullest
}

type fullest struct {
	samples   int32
	shortfall int32 // size minus samples: relabelling may drop some, and those with their own times are not counted
	hasSize   bool
}

// add merges another scrape into f, keeping the most samples and the smallest shortfall against the reported size.
func (f *fullest) add(other fullest) {
	if other.hasSize && (!f.hasSize || other.shortfall < f.shortfall) {
		f.shortfall = other.shortfall
		f.hasSize = true
	}
	f.samples = max(f.samples, other.samples)
}

// record includes the samples that have arrived of a scrape in the present period's best values: the most samples, and
// the smallest shortfall against the reported size. isShort compares other scrapes with these values.
func (f *fullness) record(sc *scrape) {
	f.now.add(fullest{sc.samples, max(0, sc.size-sc.samples), sc.has(hasSize) && sc.size > 0})
}

// endPeriod starts a new period. A period without scrapes does not replace the previous one, so a slow target keeps its
// reference.
func (f *fullness) endPeriod() {
	if f.now != (fullest{}) {
		f.before = f.now
		f.now = fullest{}
	}
}

// isShort reports whether any source has recently had a fuller scrape of the target. If scrapes report their size, it
// compares how far they fall short of that size, and otherwise their numbers of samples. A short scrape may still be
// waiting for a shard.
func (g *target) isShort(sc *scrape) bool {
	all := g.fullness.before
	all.add(g.fullness.now)
	if all.hasSize {
		return !sc.has(hasSize) || sc.size-sc.samples > all.shortfall // a missing size is in a late shard itself
	}
	// Without sizes, only stale markers distinguish a scrape that has shrunk from an incomplete one.
	ended := int32(0)
	for i := range g.sources {
		ended = max(ended, g.countEnded(g.sources[i].source, sc.time))
	}
	return sc.samples+ended < all.samples
}

// countEnded returns how many series a source has ended in its good scrapes up to a time.
func (g *target) countEnded(source sourceID, upTo int64) (ended int32) {
	for i := range g.scrapes {
		if sc := &g.scrapes[i]; sc.source == source && sc.state == good && sc.time <= upTo {
			ended += int32(sc.ended)
		}
	}
	return ended
}

// count adds a sample to the counts of its scrape. Like the scrape's size, sc.samples excludes `up` and the reports.
func (g *target) count(sc *scrape, r *row, kind wire.SampleKind) {
	if kind == wire.Scraped && !r.has(isUp|isReport) {
		sc.samples++
	}
	if kind == wire.StaleMarker && sc.ended < math.MaxUint16 { // it explains why the scrape is smaller
		sc.ended++
	}
	if sc.has(isReal) { // until then its samples may belong to another target at this address
		g.fullness.record(sc)
	}
}

// resetCounts resets the sample counts of all sources except besides, because their requests will be passed to Hold
// again. Requests that are in the log may not be passed again, so their scrapes remember whether they were whole.
func (g *target) resetCounts(besides sourceID) {
	for i := range g.scrapes {
		sc := &g.scrapes[i]
		wasWrittenLive := isTakenAndGood(sc) && !sc.has(isFill)
		if sc.source != besides && wasWrittenLive && g.isSurelyWhole(sc) {
			// A former source sent it while it was current. It is in no buffer, and will not be counted again.
			sc.flags |= wasWhole
		}
	}
	for i := range g.scrapes {
		if sc := &g.scrapes[i]; sc.source != besides {
			sc.samples = 0
			sc.ended = 0
		}
	}
}

// isSurelyWhole reports whether all samples of a good scrape have arrived, and no source has recently had a fuller
// scrape of the target. A series that is missing from such a scrape is not merely in a late shard. wasWhole keeps a
// positive result after the sample counts were reset.
func (g *target) isSurelyWhole(sc *scrape) bool {
	return sc.has(wasWhole) || g.isWhole(sc) && !g.isShort(sc)
}

// isWhole reports whether all samples of a good scrape have arrived: it has its `up`, and as many samples as its size
// says or as the target's other scrapes suggest. wasWhole keeps a positive result after the sample counts were reset.
func (g *target) isWhole(sc *scrape) bool {
	arrival := holes.Arrival{HasUp: sc.has(hasUp), HasSize: sc.has(hasSize), Size: sc.size, Samples: sc.samples}
	return sc.has(wasWhole) || arrival.IsWhole(func() bool { return !g.isAsFullAsOthers(sc) })
}

// isAsFullAsSmaller reports whether there are good scrapes whose size is at most that of sc, and none has more samples.
//
// A container that starts adds 50 series to cAdvisor's size, but perhaps only one with the time of the scrape. So the
// shortfall against the size changes with each container, and does not show that a shard is missing.
func (g *target) isAsFullAsSmaller(sc *scrape) (isAsFull bool) {
	at := g.search(sc.time)
	for i := max(0, at-neighboursMax); i < min(len(g.scrapes), at+neighboursMax); i++ {
		other := &g.scrapes[i]
		isComparable := other != sc && other.state == good && other.has(hasSize)
		if !isComparable || other.size > sc.size { // a larger scrape may rightly have more samples
			continue
		}
		if other.samples > sc.samples { // a scrape that is no larger has more, so a shard of sc is missing
			return false
		}
		isAsFull = true
	}
	return isAsFull
}

// isAsFullAsOthers reports whether a scrape has as many samples as the other scrapes of its target lead one to expect,
// and so can count as whole. It is used if the scrape's size does not show that it is whole.
//
// If write_relabel_configs drop 40 of a target's 100 series, each whole scrape has 40 samples fewer than its size. A
// scrape with 55 fewer is still waiting for a shard.
func (g *target) isAsFullAsOthers(sc *scrape) bool {
	n := g.neighboursOf(sc)
	isFirstEver := !n.hasAny && g.fullness.before == fullest{}
	if isFirstEver && sc.has(hasSize) { // it is not known yet how much relabelling drops
		return false
	}
	hasEarlierSeries := sc.samples+int32(sc.ended) >= n.liveSeries // each has a sample or a stale marker
	if g.hasOwnTimes && sc.has(hasSize) && hasEarlierSeries && g.isAsFullAsSmaller(sc) {
		// Samples with the exporter's timestamps are not counted, so the shortfall against the size means nothing.
		return true
	}
	// A source's own scrapes are not a reliable reference while the source is new to the table, because a shard may
	// have been late from the start. The same is true while the source may still be catching up after it could not
	// send.
	p := g.presenceOf(sc.source)
	isNew := n.previous == nil || p.periods <= 1
	hasJustShrunk := p.periodsSinceFull <= 1 && sc.samples < max(g.fullness.now.samples, g.fullness.before.samples)
	if (isNew || hasJustShrunk) && g.isShort(sc) {
		return false
	}
	if !sc.has(hasSize) { // if the source's other scrapes have a size, this one's is in a late shard
		return !n.hasFuller && hasEarlierSeries
	}
	if !n.hasFuller { // it falls short of its size by no more than what relabelling always drops
		return true
	}
	// The target may have gained only series that relabelling drops.
	return n.previous != nil && sc.samples == n.previous.samples && sc.samples >= n.mostSamples
}

// neighbours describes the good scrapes around a scrape. All fields except hasAny cover only scrapes of the same
// source.
type neighbours struct {
	hasAny      bool
	hasFuller   bool // one of them falls less short of its size, or has a size while the scrape has none
	previous    *scrape
	mostSamples int32 // of the earlier ones
	liveSeries  int32 // series of the earlier ones that have had no stale marker
}

// neighboursOf summarizes the good scrapes around sc, at most neighboursMax on each side. isAsFullAsOthers uses them to
// estimate how many samples sc should have.
func (g *target) neighboursOf(sc *scrape) (n neighbours) {
	at := g.search(sc.time)
	for i := max(0, at-neighboursMax); i < min(len(g.scrapes), at+neighboursMax); i++ {
		other := &g.scrapes[i]
		if other.source == sc.source && other.state == failed && other.time < sc.time {
			n.liveSeries = 0 // a failed scrape ends all series, and not all of them need come back
		}
		if other == sc || other.state != good || !other.has(isReal) { // only other good scrapes are a reference
			continue
		}
		n.hasAny = true
		if other.source != sc.source { // another server may drop other series
			continue
		}
		if other.samples == 0 { // only its `up` or its reports have come, or its count was reset
			continue
		}
		if other.time < sc.time { // sc should have the series of earlier scrapes, except those that have ended
			n.previous = other
			n.mostSamples = max(n.mostSamples, other.samples)
			n.liveSeries = max(n.liveSeries-int32(other.ended), other.samples)
		}
		if other.has(hasSize) && (!sc.has(hasSize) || sc.size-sc.samples > other.size-other.samples) {
			n.hasFuller = true // the source usually sends more of a scrape, so sc probably lacks a shard
		}
	}
	return n
}

// mayBecomeWhole reports whether a shard may still deliver the rest of a standby's scrape. Each shard sends in order,
// so once a later scrape of that source is whole, the rest is lost.
func (g *target) mayBecomeWhole(sc *scrape) bool {
	isLater := func(other *scrape) bool { return other.source == sc.source && other.state == good && g.isWhole(other) }
	return sc.state != failed && !g.isWhole(sc) && g.after(sc.time+1, isLater) == nil
}
