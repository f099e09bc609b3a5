package fill

import (
	"math"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// This file says whether all shards of a source have sent their part of a scrape.

// fullness describes the fullest scrapes of a target by any source, in this period of Expire and in the last one that had any.
type fullness struct {
	now, before fullest
}

type fullest struct {
	samples int32
	lack    int32 // of their size: relabelling may drop samples, and those with times of their own are not counted
	hasSize bool
}

func (f *fullest) add(other fullest) {
	if other.hasSize && (!f.hasSize || other.lack < f.lack) {
		f.lack, f.hasSize = other.lack, true
	}
	f.samples = max(f.samples, other.samples)
}

func (f *fullness) record(sc *scrape) {
	f.now.add(fullest{sc.samples, max(0, sc.size-sc.samples), sc.has(hasSize) && sc.size > 0})
}

func (f *fullness) endPeriod() {
	if f.now != (fullest{}) {
		f.before, f.now = f.now, fullest{}
	}
}

// isShort says whether any source has lately had a fuller scrape of the target.
func (g *target) isShort(sc *scrape) bool {
	all := g.fullness.before
	if all.add(g.fullness.now); all.hasSize {
		return !sc.has(hasSize) || sc.size-sc.samples > all.lack
	}
	// Without sizes, only stale markers tell a scrape that has shrunk from a part of one.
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

// count counts a sample of a scrape, if its size does.
func (g *target) count(sc *scrape, r *row, kind wire.SampleKind) {
	if kind == wire.Scraped && !r.has(isUp|isReport) {
		sc.samples++
	}
	if kind == wire.StaleMarker && sc.ended < math.MaxUint16 {
		sc.ended++
	}
	if sc.has(isReal) { // until then its samples may be those of another target at this address
		g.fullness.record(sc)
	}
}

// countAgain prepares the scrapes of all sources but one for their requests being shown again. Those that are in the log
// may not be.
func (g *target) countAgain(besides sourceID) {
	for i := range g.scrapes {
		if sc := &g.scrapes[i]; sc.source != besides && isTakenAndGood(sc) && !sc.has(isFill) && g.isSurelyWhole(sc) {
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

// isSurelyWhole is isWhole, if no source has had a fuller scrape lately.
func (g *target) isSurelyWhole(sc *scrape) bool {
	return sc.has(wasWhole) || g.isWhole(sc) && !g.isShort(sc)
}

// isWhole says whether a good scrape has come whole.
func (g *target) isWhole(sc *scrape) bool {
	arrival := holes.Arrival{HasUp: sc.has(hasUp), HasSize: sc.has(hasSize), Size: sc.size, Samples: sc.samples}
	return sc.has(wasWhole) || arrival.IsWhole(func() bool { return !g.isAsFullAsOthers(sc) })
}

// isAsFullAsOthers says whether a scrape lacks no more of its size than its source's other scrapes do. If that differs or
// is not known, it must have as many samples as the scrapes before it.
func (g *target) isAsFullAsOthers(sc *scrape) bool {
	var previous *scrape
	var continued int32 // series of the scrapes before it that have no stale marker
	most, lacksMore, isAlone, from := int32(0), false, g.fullness.before == fullest{}, g.search(sc.time)
	for i := max(0, from-neighboursMax); i < min(len(g.scrapes), from+neighboursMax); i++ {
		other := &g.scrapes[i]
		if other.source == sc.source && other.state == failed && other.time < sc.time {
			continued = 0 // a failed scrape ends all series, and not all of them need come back
		}
		if other == sc || other.state != good || !other.has(isReal) {
			continue
		}
		if isAlone = false; other.source != sc.source || other.samples == 0 {
			continue
		}
		if other.time < sc.time {
			previous, most = other, max(most, other.samples)
			continued = max(continued-int32(other.ended), other.samples)
		}
		lacksMore = lacksMore || other.has(hasSize) && (!sc.has(hasSize) || sc.size-sc.samples > other.size-other.samples)
	}
	// The source is no measure for itself while it is new to the table: a shard may have been late from the start.
	// Nor is it while it may still catch up after it could not send.
	p := g.presenceOf(sc.source)
	isNew, hasShrunk := previous == nil || p.age <= 1, p.shortFor <= 1 && sc.samples < max(g.fullness.now.samples, g.fullness.before.samples)
	switch {
	case isAlone && sc.has(hasSize), (isNew || hasShrunk) && g.isShort(sc):
		return false
	case !sc.has(hasSize):
		return !lacksMore && sc.samples+int32(sc.ended) >= continued
	}
	return !lacksMore || previous != nil && sc.samples == previous.samples && sc.samples >= most
}

// mayBecomeWhole says whether a shard may yet bring the rest of a standby's scrape. Each shard sends in order.
func (g *target) mayBecomeWhole(sc *scrape) bool {
	isLater := func(other *scrape) bool { return other.source == sc.source && other.state == good && g.isWhole(other) }
	return sc.state != failed && !g.isWhole(sc) && g.after(sc.time+1, isLater) == nil
}
