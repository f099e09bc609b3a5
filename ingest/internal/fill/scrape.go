package fill

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// scrape is what one source has of one target at one time. Its series come in several requests, so it is known bit by
// bit. It takes 32 bytes.
type scrape struct {
	time int64
	// Its values were read within took of its time. Those of other sources may show that it was later: see values.go.
	took, late int32
	// samples counts those that its source has sent, and size is how many the scrape says that it has.
	samples, size int32
	source        sourceID
	state         scrapeState
	verdict       verdict
	idle          uint8 // calls of Expire since its last sample
	flags         scrapeFlags
	ended         uint16 // series for which it has a stale marker
}

type scrapeState uint8

const (
	unknown scrapeState = iota // only stale markers or reports have come
	good
	failed
)

// verdict says whether the samples of a scrape go into the log. A verdict `taken` never changes.
type verdict uint8

const (
	open verdict = iota
	taken
	skipped
)

type scrapeFlags uint16

const (
	isReal         scrapeFlags = 1 << iota // without it, the time may be that of a series with its own times
	hasUp                                  // its sample of `up` has come
	hasDuration                            // its duration has come
	hasSize                                // its size has come
	hasPostponed                           // the table holds samples of it for the current source
	hasMarker                              // a stale marker of it is in the log
	isFill                                 // it was taken from a standby
	endsTarget                             // its markers of buckets have gone into the log, whatever its verdict
	wasWhole                               // it had come whole when its count of samples began again
	isRenamed                              // it is skipped, because the current source has its target under other labels
	isExtraFailure                         // it has failed, and the current source does not have its target
	lacksBuckets                           // it is taken without the buckets of its histograms
	isInNoHole                             // the log has a good scrape close to it
)

func (sc *scrape) has(f scrapeFlags) bool { return sc.flags&f != 0 }

// readUntil returns the latest time at which the scrape's values may have been read.
func (sc *scrape) readUntil() int64 { return sc.time + int64(max(sc.took, sc.late)) }

const (
	// scrapesMax bounds the scrapes of one target. It needs so many only while a source catches up.
	scrapesMax = 4096
	// neighboursMax bounds each walk from one scrape to those around it.
	neighboursMax = 64
)

// search returns the position of the first scrape that is not before a time.
func (g *target) search(at int64) int {
	const nearEnd = 8 // nearly all samples belong to these
	for n := len(g.scrapes); n > len(g.scrapes)-nearEnd; n-- {
		if n == 0 || g.scrapes[n-1].time < at {
			return n
		}
	}
	i, _ := slices.BinarySearchFunc(g.scrapes, at, func(sc scrape, at int64) int { return cmp.Compare(sc.time, at) })
	return i
}

// find returns a source's scrape at a time, or nil. The pointer is valid until a scrape is added.
func (g *target) find(source sourceID, at int64) *scrape {
	if g.found < len(g.scrapes) && g.scrapes[g.found].time == at && g.scrapes[g.found].source == source {
		return &g.scrapes[g.found]
	}
	for i := g.search(at); i < len(g.scrapes) && g.scrapes[i].time == at; i++ {
		if g.scrapes[i].source == source {
			g.found = i
			return &g.scrapes[i]
		}
	}
	return nil
}

// before returns the last real scrape before a time for which fits is true, or nil.
func (g *target) before(at int64, fits func(*scrape) bool) *scrape {
	end := g.search(at)
	for i := end - 1; i >= 0; i-- {
		if sc := &g.scrapes[i]; sc.has(isReal) && fits(sc) {
			return sc
		}
	}
	return nil
}

// after returns the first real scrape from a time on for which fits is true, or nil.
func (g *target) after(at int64, fits func(*scrape) bool) *scrape {
	for i := g.search(at); i < len(g.scrapes); i++ {
		if sc := &g.scrapes[i]; sc.has(isReal) && fits(sc) {
			return sc
		}
	}
	return nil
}

// newestScrape returns the time of the newest scrape of any source, or never.
func (g *target) newestScrape() int64 {
	if len(g.scrapes) == 0 {
		return never
	}
	return g.scrapes[len(g.scrapes)-1].time
}

func isTaken(sc *scrape) bool { return sc.verdict == taken }

// isInLog is also true for a failed scrape whose markers went into the log before it had a verdict.
func isInLog(sc *scrape) bool { return sc.verdict == taken || sc.state == failed && sc.has(hasMarker) }

func isTakenAndGood(sc *scrape) bool { return sc.verdict == taken && sc.state == good }

func isOf(source sourceID) func(*scrape) bool {
	return func(sc *scrape) bool { return sc.source == source }
}

// addScrape returns nil if there is no room.
func (t *Table) addScrape(g *target, source sourceID, at int64) *scrape {
	if size := cap(g.scrapes); len(g.scrapes) == size {
		more := max(4, size/4)
		if size >= scrapesMax || !t.charge(int64(more)*scrapeBytes) {
			return nil
		}
		g.scrapes = append(make([]scrape, 0, size+more), g.scrapes...)
	}
	g.found = g.search(at)
	g.scrapes = slices.Insert(g.scrapes, g.found, scrape{time: at, source: source})
	return &g.scrapes[g.found]
}

// recordScrape records what a sample says about its scrape, and returns that. It returns nil for a series with its own times. To record a
// sample twice changes nothing.
func (t *Table) recordScrape(r *row, from sourceID, s wire.Reading) *scrape {
	if !r.has(isScraped) || t.targetOf(r).hasLeft {
		t.placeByTime(r, moment{s.Time, from})
	}
	g := t.targetOf(r)
	if r.has(isUp) {
		t.recordSourceUp(g, from, s.Time)
		g.recordUp(from, t.current, s.Sample)
	}
	sc := g.find(from, s.Time)
	if !r.has(isScraped) {
		if g.classify(r, from, sc, s.Time); r.has(hasOwnTimes) {
			return nil
		}
	}
	if sc == nil {
		if sc = t.addScrape(g, from, s.Time); sc == nil {
			return nil
		}
	}
	if r.has(isUp) && !sc.has(hasUp) {
		t.targets.recordMoment(r.target, moment{s.Time, from})
	}
	t.recordSample(g, sc, r, from, s)
	return sc
}

// recordSample records what a sample says about the scrape to which it belongs.
func (t *Table) recordSample(g *target, sc *scrape, r *row, from sourceID, s wire.Reading) {
	before := sc.state
	if sc.idle = 0; r.has(isScraped) {
		sc.flags |= isReal
	}
	switch {
	case r.has(isUp) && s.Kind != wire.Scraped:
		sc.state, sc.flags = failed, sc.flags|hasUp
	case r.has(isUp):
		sc.state, sc.flags = good, sc.flags|hasUp
	case s.Kind != wire.Scraped:
	case !r.has(isReport):
		sc.state = max(sc.state, good)
	case r.has(isDuration):
		sc.took, sc.flags = toInt32(math.Ceil(s.Value*1000), stepMax), sc.flags|hasDuration
		g.changePresence(from).took = int64(sc.took)
		g.extendResets(sc)
	case r.has(isSize):
		sc.size, sc.flags = toInt32(s.Value, math.MaxInt32), sc.flags|hasSize
	}
	// It was judged before its `up` had come. A failure stays skipped once markers of it have followed that verdict.
	isNews := before == unknown && (sc.state == good || sc.state == failed && !sc.has(hasPostponed))
	if isNews && sc.verdict == skipped && from == t.current {
		sc.verdict = open
	}
	t.own.hasEvidence = t.own.hasEvidence || sc.state != before && sc.has(hasPostponed)
}

func toInt32(v, most float64) int32 {
	if v > 0 { // not NaN
		return int32(min(v, most))
	}
	return 0
}

// classify finds out whether a series has the times of its target's scrapes. sc is the scrape at the time of its next
// sample, or nil. The first sample of a series may come before its `up`, and leaves the question open. So do
// those of a shard that has caught up before that of `up`.
func (g *target) classify(r *row, from sourceID, sc *scrape, at int64) {
	wasAt := func(source sourceID, earlier int64) bool {
		sc := g.find(source, earlier)
		return sc != nil && sc.has(isReal)
	}
	now, logged, seen := sc != nil && sc.has(isReal), wasAt(r.lastBy, r.last), wasAt(r.seenBy, r.seen)
	// Once a series has a rhythm of its own, one time in common with a scrape may be chance.
	isTwice := now && (logged && r.last != at || seen && r.seen != at) || logged && seen && r.last != r.seen
	switch {
	case r.has(isAlert):
	case isTwice, r.step == 0 && (now || logged || seen):
		r.flags = r.flags&^hasOwnTimes | isScraped
	case !r.has(isRule|hasOwnTimes) && g.isUpBehind(from, at):
	case r.last != never && r.last != at || r.seen != never && r.seen != at:
		r.flags |= hasOwnTimes
	}
}

// isUpBehind says whether a target is scraped, and a source has not sent its `up` for a time yet.
func (g *target) isUpBehind(source sourceID, at int64) bool {
	p := g.presenceOf(source)
	return g.hasScrapes() && !p.hasLeft && holes.IsHole(at-p.newest(), g.interval())
}

// reopen prepares the scrapes for another current source. Those of its own that were not needed may be needed now.
func (g *target) reopen(current sourceID) {
	g.newestOfOthers = never
	for i := range g.scrapes {
		sc := &g.scrapes[i]
		switch sc.flags &^= hasPostponed | isRenamed | isExtraFailure; {
		case sc.source == current && sc.verdict == skipped:
			// The standby buffer may have dropped a part of one that was too close to the log's.
			if last := g.before(sc.time, isTakenAndGood); last == nil || sc.state != good || sc.idle == 0 || !holes.IsSameRound(sc.time-last.time, g.interval()) {
				sc.verdict = open
			}
		case sc.source != current && (sc.verdict == taken || sc.has(hasMarker)):
			sc.verdict, g.newestOfOthers = taken, sc.time
		}
	}
}

// forgetOldScrapes forgets the scrapes that have had no sample for a minute or two, if both the log and the target's
// oldest held sample are some scrapes further.
func (t *Table) forgetOldScrapes(g *target, oldestHeld int64) {
	for i := range g.sources {
		p := &g.sources[i]
		p.age, p.shortFor = min(p.age, idleMax)+1, min(p.shortFor, idleMax)+1
		if g.before(forever, func(sc *scrape) bool {
			return sc.source == p.source && sc.idle == 0 && sc.state == good && !g.isShort(sc)
		}) != nil {
			p.shortFor = 0
		}
	}
	g.fullness.endPeriod()
	needed := int64(never)
	if last := g.before(forever, isTaken); last != nil {
		needed = min(last.time, oldestHeld) - 3*g.interval()
	}
	isDisordered := t.isDisordered(g, g.newestScrape())
	kept := g.scrapes[:0]
	for _, sc := range g.scrapes {
		sc.idle++
		switch {
		case sc.idle <= 1, sc.idle <= idleMax && sc.has(isReal) && sc.time >= needed:
			kept = append(kept, sc)
		case isDisordered && t.isReadLate(g, &sc):
			g.disorderedAt = max(g.disorderedAt, sc.time)
		}
	}
	if g.scrapes = kept; cap(kept) > 4*len(kept)+16 {
		g.scrapes = append(make([]scrape, 0, 2*len(kept)), kept...)
		t.charge(int64(cap(g.scrapes)-cap(kept)) * scrapeBytes)
	}
}
