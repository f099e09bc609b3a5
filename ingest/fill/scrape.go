package fill

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// scrape is one scrape of one target by one source. Its series arrive in several requests, so its fields are filled in
// gradually. It takes 32 bytes.
type scrape struct {
	time int64
	// The scrape's values were read within took of its time. The values of other sources may show that they were read
	// later, as recorded in readLateBy; see values.go.
	took, readLateBy int32
	// samples counts the samples that the source has sent. size is the number of samples that the scrape itself
	// reports.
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

// verdict is the decision whether the samples of a scrape go into the log. Once a scrape is taken, its verdict never
// changes.
type verdict uint8

const (
	open verdict = iota
	taken
	skipped
)

type scrapeFlags uint16

const (
	isReal          scrapeFlags = 1 << iota // if unset, the time may come from a series with its own times
	hasUp                                   // its sample of `up` has come
	hasDuration                             // its duration has come
	hasSize                                 // its size has come
	hasPostponed                            // the table holds samples of it for the current source
	hasMarker                               // a stale marker of it is in the log
	hasFirstValue                           // a new series' value is in the log, which came before the scrape's `up`
	endsSkipped                             // it has failed and is skipped, but its marker has ended a bucket
	isFill                                  // it was taken from a standby
	hasEndedBuckets                         // its markers of buckets have gone into the log, whatever its verdict
	wasWhole                                // it was whole when its sample count was reset
	isRenamed                               // it is skipped: the current source has its target under other labels
	isExtraFailure                          // it has failed, and the current source may have removed its target
	lacksBuckets                            // it is taken without the buckets of its histograms
	isInNoHole                              // the log has a good scrape close to it
)

func (sc *scrape) has(f scrapeFlags) bool { return sc.flags&f != 0 }

// readUntil returns the latest time at which the scrape's values may have been read.
func (sc *scrape) readUntil() int64 { return sc.time + int64(max(sc.took, sc.readLateBy)) }

const (
	// scrapesMax bounds the scrapes of one target. That many are needed only while a source catches up.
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
	// The time is further back, as while a source catches up.
	i, _ := slices.BinarySearchFunc(g.scrapes, at, func(sc scrape, at int64) int { return cmp.Compare(sc.time, at) })
	return i
}

// find returns a source's scrape at a time, or nil. The pointer is valid until a scrape is added.
func (g *target) find(source sourceID, at int64) *scrape {
	// Consecutive samples usually belong to the same scrape.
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

// isInLog reports whether a scrape is taken, or is a failed scrape whose markers went into the log before it had a
// verdict.
func isInLog(sc *scrape) bool { return sc.verdict == taken || sc.state == failed && sc.has(hasMarker) }

func isTakenAndGood(sc *scrape) bool { return sc.verdict == taken && sc.state == good }

func isOpenAndGood(sc *scrape) bool { return sc.verdict == open && sc.state == good }

func isGood(sc *scrape) bool { return sc.state == good }

// isOf returns a filter for target.before and target.after that accepts the scrapes of one source.
func isOf(source sourceID) func(*scrape) bool {
	return func(sc *scrape) bool { return sc.source == source }
}

// addScrape inserts an empty scrape into a target's list, in order of time, and returns it. It returns nil if the list
// is full and cannot grow, because it has reached scrapesMax or the memory limit.
func (t *Table) addScrape(g *target, source sourceID, at int64) *scrape {
	if size := cap(g.scrapes); len(g.scrapes) == size {
		more := max(4, size/4)
		if size >= scrapesMax {
			return nil
		}
		hasRoom := t.charge(int64(more) * scrapeBytes)
		if !hasRoom {
			return nil
		}
		g.scrapes = append(make([]scrape, 0, size+more), g.scrapes...)
	}
	g.reviewUnknownInterval(at)
	g.found = g.search(at)
	g.scrapes = slices.Insert(g.scrapes, g.found, scrape{time: at, source: source})
	return &g.scrapes[g.found]
}

// recordScrape finds or adds the scrape to which a sample belongs, records what the sample shows about it, and returns
// it. It returns nil for a series with its own times, and if there is no room. Recording a sample twice has no further
// effect.
func (t *Table) recordScrape(r *row, from sourceID, s wire.Reading) *scrape {
	// The series may be with the wrong target if its times have not confirmed that target, or if the target was
	// removed: a pod's successor can have the same job and instance.
	if !r.has(isScraped) || t.targetOf(r).wasRemoved {
		t.placeByTime(r, moment{s.Time, from})
	}
	g := t.targetOf(r)
	if r.has(isUp) {
		t.recordSourceUp(g, from, s.Time)
		g.recordUp(from, t.current, s.Sample)
	}
	sc := g.find(from, s.Time)
	if g.hasOwnTimes && (sc == nil || !sc.has(hasUp)) {
		// The exporter sets some timestamps, and no `up` has this one. The series may have matched a scrape by chance.
		g.reviewScraped(r)
	}
	if !r.has(isScraped) {
		t.classify(r, from, sc, s.Sample)
		if r.has(hasOwnTimes) {
			// Its values belong to no scrape, but its stale marker may be the first sign of a failed one. The marker
			// can be postponed only with a scrape, which the `up` in another shard will make real.
			isMarkerOfScrape := s.Kind == wire.StaleMarker && g.mayTrackStaleness(r)
			if isMarkerOfScrape && sc == nil && from == t.current {
				t.addScrape(g, from, s.Time)
			}
			return nil
		}
	}
	if sc == nil { // the first sample of this scrape
		sc = t.addScrape(g, from, s.Time)
		if sc == nil {
			return nil
		}
	}
	if r.has(isUp) && !sc.has(hasUp) { // from now on, series can find the target by this timestamp
		t.targets.recordMoment(r.target, moment{s.Time, from})
	}
	if r.has(isUp) || r.has(isScraped) && !sc.has(isReal) { // twice for each scrape is enough, not for each sample
		t.targets.recordFederation(r.target, sc)
	}
	t.recordSample(g, sc, r, from, s)
	if g.looksFederated && r.has(isSize|isDuration) { // two servers may have scraped in the same millisecond by chance
		t.targets.recordFederation(r.target, sc)
	}
	return sc
}

// recordSample records what a sample says about the scrape to which it belongs. That is whether the scrape succeeded,
// how long it took, or how many samples it has. If the scrape's state changes, its postponed samples are examined
// again.
func (t *Table) recordSample(g *target, sc *scrape, r *row, from sourceID, s wire.Reading) {
	before := sc.state
	sc.idle = 0
	if r.has(isTargetInfo) { // it shows neither that the source has this very target, nor that it has reached it
		return
	}
	if r.has(isScraped) { // the scrape's time is confirmed
		sc.flags |= isReal
	}
	switch {
	case r.has(isUp) && s.Kind != wire.Scraped: // `up` = 0, or the source has removed the target
		sc.state = failed
		sc.flags = sc.flags | hasUp
	case r.has(isUp):
		sc.state = good
		sc.flags = sc.flags | hasUp
	case s.Kind != wire.Scraped: // good scrapes have stale markers too
	case !r.has(isReport): // it suggests a good scrape, while `up` may be in another shard. It never overrules `up`
		sc.state = max(sc.state, good)
	case r.has(isDuration):
		sc.took = toInt32(math.Ceil(s.Value*1000), stepMax)
		sc.flags = sc.flags | hasDuration
		g.changePresence(from).took = int64(sc.took)
		t.longestScrape = max(t.longestScrape, int64(sc.took))
		g.extendResets(sc)
	case r.has(isSize):
		sc.size = toInt32(s.Value, math.MaxInt32)
		sc.flags = sc.flags | hasSize
	}
	if sc.state == before {
		return
	}
	if sc.has(hasPostponed) { // its postponed samples have waited for this result
		t.own.hasEvidence = true
	}
	// A scrape of the current source that was skipped before its result was known is judged again. But a failure stays
	// skipped once some of its markers have followed that verdict, so that all its series are treated alike.
	wasSkippedUnseen := from == t.current && before == unknown && sc.verdict == skipped
	if wasSkippedUnseen && (sc.state == good || !sc.has(hasPostponed)) {
		sc.verdict = open
	}
}

// toInt32 clamps a sample value to the range from 0 to most. NaN becomes 0.
func toInt32(v, most float64) int32 {
	if v > 0 { // not NaN
		return int32(min(v, most))
	}
	return 0
}

// classify finds out whether a series has the times of its target's scrapes, or times of its own. sc is the scrape at
// the time of its next sample, or nil. It sets isScraped or hasOwnTimes, or neither while it is too early to tell.
func (t *Table) classify(r *row, from sourceID, sc *scrape, s wire.Sample) {
	g := t.targetOf(r)
	at := s.Time
	if r.has(isAlert) { // an alert is never scraped, even if its time matches
		return
	}
	if s.Kind == wire.StaleMarker { // it has the time of a scrape even if the values do not
		sc = nil
	}
	if g.hasScrapeTimes(r, sc, at) {
		t.recordScraped(r)
		return
	}
	if !r.has(isRule|hasOwnTimes) && g.isUpBehind(from, at) {
		return // its shard has caught up before the shard with `up`
	}
	// The first sample of a series may come before its `up`, so only a second one decides.
	wasLogged := r.last != never && r.last != at
	wasSeen := r.seen != never && r.seen != at
	if wasLogged || wasSeen {
		r.flags |= hasOwnTimes
		// If the series comes from the target's scrapes, unlike a rule's result, then its exporter sets timestamps.
		g.hasOwnTimes = g.hasOwnTimes || g.mayTrackStaleness(r)
	}
}

// hasScrapeTimes reports whether a series has the timestamps of the target's scrapes. It checks three samples: the
// next one, at time at with scrape sc or nil, the last one in the log, and the last one from a standby. One match is
// enough until the series has shown an interval of its own (r.step). After that, two different timestamps must match.
func (g *target) hasScrapeTimes(r *row, sc *scrape, at int64) bool {
	needed := isReal
	if g.hasOwnTimes && r.step != 0 { // a series that was mistaken for a scraped one has made its own times real
		needed = hasUp
	}
	isScrape := func(sc *scrape) bool { return sc != nil && sc.has(needed) }
	next := isScrape(sc)
	// A stale marker does not count: it has the time of a scrape even if the values do not.
	logged := !r.has(isEnded) && isScrape(g.find(r.lastBy, r.last))
	seen := !r.has(isSeenEnded) && isScrape(g.find(r.seenBy, r.seen))
	if r.step == 0 {
		return next || logged || seen
	}
	// Once a series has an interval of its own, one time in common with a scrape may be chance.
	switch {
	case next && logged && at != r.last: // equal times are the same scrape, and count only once
		return true
	case next && seen && at != r.seen:
		return true
	}
	return logged && seen && r.last != r.seen
}

// isUpBehind reports whether a target is scraped, and a source has not sent its `up` for a time yet. A sample at that
// time may then belong to a scrape that the table does not know yet, so it does not show that its series has its own
// times.
func (g *target) isUpBehind(source sourceID, at int64) bool {
	p := g.presenceOf(source)
	return g.hasScrapes() && !p.hasRemoved && holes.IsHole(at-p.newest(), g.interval())
}

// reopen prepares the scrapes for a new current source, and clears the flags that compared them with the former one.
func (g *target) reopen(current sourceID) {
	g.othersTakenUpTo = never
	for i := range g.scrapes {
		sc := &g.scrapes[i]
		sc.flags &^= hasPostponed | isRenamed | isExtraFailure
		switch {
		case sc.source == current: // what was skipped while it was a standby may be needed now
			if sc.verdict == skipped && !g.mayHaveLeftBuffer(sc) {
				sc.verdict = open
			}
		case sc.verdict == taken, sc.has(hasMarker | hasFirstValue): // at least a part of it is in the log, which cannot be undone
			sc.verdict = taken
			g.othersTakenUpTo = sc.time
		}
	}
}

// mayHaveLeftBuffer reports whether the standby buffer may already have dropped a part of a good scrape: it has had no
// sample since the last run of Expire, and the log has a good scrape of the same round. Such a scrape must stay skipped
// after a switchover, or only its remaining series would be stored.
func (g *target) mayHaveLeftBuffer(sc *scrape) bool {
	if sc.state != good || sc.idle == 0 {
		return false
	}
	last := g.before(sc.time, isTakenAndGood)
	return last != nil && holes.IsSameRound(sc.time-last.time, g.interval())
}

// forgetOldScrapes forgets the scrapes that no rule needs any more. It is called once per run of Expire. oldestHeld is
// the time of the target's oldest held sample.
func (t *Table) forgetOldScrapes(g *target, oldestHeld int64) {
	g.agePresences()
	g.fullness.endPeriod()
	// The rules look a few scrapes back from the end of the log, and from each held sample.
	neededFrom := int64(never)
	if last := g.before(forever, isTaken); last != nil {
		neededFrom = min(last.time, oldestHeld) - 3*g.interval()
	}
	isDisordered := t.isDisordered(g, g.newestScrape())
	kept := g.scrapes[:0]
	for _, sc := range g.scrapes {
		sc.idle++
		mayGetSamples := sc.idle <= 1 // it had one in the last period, so another shard may follow
		isNeeded := sc.idle <= idleMax && sc.has(isReal) && sc.time >= neededFrom
		switch {
		case mayGetSamples, isNeeded:
			kept = append(kept, sc)
		case isDisordered && t.isReadLate(g, &sc): // the evidence of a wrong clock must outlast the scrape
			g.disorderedAt = max(g.disorderedAt, sc.time)
		}
	}
	g.scrapes = kept
	if cap(kept) > 4*len(kept)+16 { // the list has grown while a source caught up
		g.scrapes = append(make([]scrape, 0, 2*len(kept)), kept...)
		t.charge(int64(cap(g.scrapes)-cap(kept)) * scrapeBytes)
	}
}

// agePresences counts a run of Expire for each source of the target. isAsFullAsOthers uses the counts to distrust a
// source that is new, or whose scrapes have only just become smaller.
func (g *target) agePresences() {
	for i := range g.sources {
		p := &g.sources[i]
		p.periods = min(p.periods, idleMax) + 1
		p.periodsSinceFull = min(p.periodsSinceFull, idleMax) + 1
		isRecentAndFull := func(sc *scrape) bool {
			isRecent := sc.source == p.source && sc.idle == 0
			return isRecent && sc.state == good && !g.isShort(sc)
		}
		if g.before(forever, isRecentAndFull) != nil { // all shards of the source have delivered in this period
			p.periodsSinceFull = 0
		}
	}
}
