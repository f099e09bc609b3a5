package fill

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Timestamps show the order in which two sources have read a target only if their clocks agree. The target's counters
// show that order regardless of the clocks, unless they were reset.

const (
	// A series that is named like a counter counts as a gauge once the weights of its falls add up to fallsMax. A fall
	// weighs 1 if it looks like a reset and the series is not marked mayBeGauge, and smallFall otherwise. The sum
	// decreases by 1 every fallMemory calls of Expire.
	fallsMax   = 12
	smallFall  = 4
	fallMemory = 5
	// distrustSamples is how many samples of a series must not fall after a small fall, before its values count as
	// evidence about clocks again.
	distrustSamples = 4
	// disorderMemory is how long a target gets no fills after its counters have contradicted its timestamps.
	disorderMemory = 5 * 60_000
	// skewMax is the largest difference between two clocks that are both trusted.
	skewMax = 60_000
)

// recordFall records that a counter has fallen in the log between two samples of the same source. A real counter falls
// rarely and then by much, so small falls weigh more. Once the weights reach fallsMax, the series is treated as a
// gauge.
func (r *row) recordFall(from, to float64) {
	r.falls++
	if !holes.LooksLikeReset(from, to) || r.has(mayBeGauge) {
		r.falls += smallFall - 1
	}
	r.set(isCounter, r.falls < fallsMax)
	r.recordSeenFall(from, to)
}

// recordSeenFall records that a counter has fallen in the samples of any source, which may show that it is a gauge.
// After a fall that does not look like a reset, the next few values are not used as evidence about clocks, and a
// `…_count` or `…_sum` stops being a counter immediately.
func (r *row) recordSeenFall(from, to float64) {
	if !holes.ShowsGauge(from, to) {
		return
	}
	r.distrustFor = distrustSamples
	if r.has(mayBeGauge) {
		r.set(isCounter, false)
	}
}

// compareValues compares a sample of a counter with the series' newest value in the log, and its newest value from a
// standby. A fall shows either that the target was reset, or that two sources have read the target in a different order
// than their timestamps suggest.
func (t *Table) compareValues(r *row, from sourceID, s wire.Reading) {
	isAfterLast := s.Time > r.last && s.Value >= r.value
	isAfterSeen := r.seenBy == 0 || s.Time > r.seen && s.Value >= r.seenValue
	if isAfterLast && isAfterSeen {
		return // the usual case: the sample is the newest, and the counter has not fallen
	}
	g := t.targetOf(r)
	readUntil := s.Time
	if sc := g.find(from, s.Time); sc != nil { // the value may have been read at the very end of its scrape
		readUntil += int64(sc.took)
	}
	known := r.knownValues()
	wouldShowReset := false // the source's own last value is known
	for _, o := range known {
		if o.source != from || o.time >= s.Time {
			continue
		}
		wouldShowReset = wouldShowReset || !o.isEnded
		if s.Value < o.value { // within one source, no clock can be the cause
			g.recordReset(o.time, readUntil)
		}
	}
	for _, o := range known {
		switch {
		case o.source == from, o.source == 0: // it is compared above, or there is no such value
		case o.time < s.Time && holes.LooksLikeReset(o.value, s.Value) && !wouldShowReset:
			g.recordReset(o.time, readUntil) // clock skew cannot explain such a large fall
		case r.distrustFor > 0, r.has(mayBeGauge): // a gauge says nothing about clocks
		case o.isEnded: // the target has failed, and may have restarted
		case o.time < s.Time && s.Value < o.value: // the other source's value is older but higher, so it was read late
			t.recordReadAfter(g, o.source, o.time, s.Time)
		case o.time > s.Time && s.Value > o.value: // this value is older but higher, so it was read late
			t.recordReadAfter(g, from, s.Time, o.time)
		}
	}
}

// knownValue is one of the two values that a row keeps.
type knownValue struct {
	moment
	value   float64
	isEnded bool // the newest sample is a stale marker, and the value is from before it
}

// knownValues returns the newest value in the log and the newest value of a standby. If the log's last sample is a
// stale marker and the value before it is from another source, that source is not known any more, and someSource stands
// for it.
func (r *row) knownValues() [2]knownValue {
	logged := knownValue{r.loggedMoment(), r.value, r.has(isEnded)}
	if r.has(hasOthersValue) {
		logged.source = someSource
	}
	return [2]knownValue{logged, {r.seenMoment(), r.seenValue, r.has(isSeenEnded)}}
}

func encloses(outer, inner fsm.Period) bool { return outer.From <= inner.From && outer.To >= inner.To }

// resetsMax is how many periods with a reset a target remembers. Each source sees the same reset in a different period.
const resetsMax = 8

// recordReset records that a counter of the target was reset between two times. Of two nested periods, only the
// narrower one is kept. A scrape that seemed to have been read late is cleared if the reset explains its values.
func (g *target) recordReset(from, until int64) {
	seen := fsm.Period{From: from, To: until}
	if slices.ContainsFunc(g.resets, func(p fsm.Period) bool { return encloses(seen, p) }) {
		return // another series or source has shown this reset at least as precisely
	}
	g.resets = slices.DeleteFunc(g.resets, func(p fsm.Period) bool { return encloses(p, seen) })
	g.resets = append(g.resets[max(0, len(g.resets)+1-resetsMax):], seen)
	for i := range g.scrapes {
		if sc := &g.scrapes[i]; sc.readLateBy > 0 && g.wasReset(sc.time, sc.readUntil()) {
			sc.readLateBy = 0
		}
	}
}

// extendResets extends the periods of the resets that a scrape has shown to the end of that scrape. A reset may be
// recorded before the scrape's duration has arrived, and the values may have been read at any time during the scrape.
func (g *target) extendResets(sc *scrape) {
	for i := range g.resets {
		if p := &g.resets[i]; p.To == sc.time {
			p.To += int64(sc.took)
		}
	}
}

// resetFrom returns the earliest time at which a known reset of the target may have happened, among the resets whose
// periods overlap the period from from to until. It returns forever if there is none. A reset is known only as the
// period between two samples, of which at most the last stepMax counts here.
func (g *target) resetFrom(from, until int64) (earliest int64) {
	earliest = forever
	for _, p := range g.resets {
		if from <= p.To && until >= p.From {
			earliest = min(earliest, max(p.From, p.To-stepMax))
		}
	}
	return earliest
}

// wasReset reports whether a counter of the target may have been reset between two times.
func (g *target) wasReset(from, until int64) bool { return g.resetFrom(from, until) != forever }

// recordReadAfter records that a scrape has a higher value than another source had at a later time. So it was read
// after that time: the target responded slowly, or a clock is wrong. at is the time of source's scrape, and later is
// the time of the other source's lower value. A delay of more than an interval can only come from a clock, which is
// then remembered for the whole table.
func (t *Table) recordReadAfter(g *target, source sourceID, at, later int64) {
	sc := g.find(source, at)
	if sc == nil || !sc.has(isReal) { // the value belongs to no known scrape, so its timestamp may be the exporter's
		return
	}
	if g.wasReset(at, later) { // a restart of the target explains the lower value
		return
	}
	late := later - at
	if late > skewMax+int64(sc.took) { // no clock explains that, so there was a reset that no source could see
		return
	}
	sc.readLateBy = max(sc.readLateBy, int32(min(late, stepMax)))
	// No scrape takes longer than its interval.
	isClock := g.step.isConfirmed && late > g.interval()+t.Guard.Milliseconds()
	if isClock && !g.isLocal { // localhost is a different target on each server, and says nothing about clocks
		t.skewSeenAt = max(t.skewSeenAt, at)
	}
}

// isReadLate reports whether a scrape was read later than its time, its duration and the guard explain. sc.readLateBy
// is how long after its timestamp the scrape must have been read, judging by other sources' counter values. Two such
// scrapes make a target disordered.
func (t *Table) isReadLate(g *target, sc *scrape) bool {
	guard := t.Guard.Milliseconds()
	switch {
	case int64(sc.readLateBy) <= int64(sc.took)+guard: // a slow response or a tolerated clock skew explains it
		return false
	case sc.has(hasDuration): // the scrape is known to have been faster than that
		return true
	case g.presenceOf(sc.source).took > 0:
		return false // the duration is in a shard that is late
	case g.isLocal:
		return true // each server scrapes itself, which is far more likely than a slow scrape of localhost
	}
	// The source sends no durations. A scrape may take its whole interval, unless another target has shown a wrong clock.
	return int64(sc.readLateBy) > g.interval()+guard || t.skewSeenAt > sc.time-disorderMemory
}

// isDisordered reports whether the counters of a target have contradicted their timestamps shortly before a time. Then
// the clocks differ, or each source scrapes something different under the same name. Such a target gets no fills,
// because they could make its counters fall.
func (t *Table) isDisordered(g *target, at int64) bool {
	return g.disorderedAt > at-disorderMemory || t.isReadLateTwice(g, at, func(*scrape) bool { return true })
}

// isReadLateTwice reports whether two scrapes shortly before the given time were read late. It considers only the
// scrapes for which counts is true. One late scrape is not enough: it may have seen a spike of a gauge that has not
// been recognized as a gauge yet.
func (t *Table) isReadLateTwice(g *target, at int64, counts func(*scrape) bool) bool {
	late := 0
	for i := g.search(at - disorderMemory); i < len(g.scrapes) && late < 2; i++ {
		if sc := &g.scrapes[i]; t.isReadLate(g, sc) && counts(sc) {
			late++
		}
	}
	return late == 2
}

// blamesClocks reports whether it is certain enough to tell the operator that a target's counters contradict its
// timestamps. It is if two recent scrapes were read late, and the scrapes after them are due by the horizon: a gauge
// that is named like a counter would have shown a fall by then. disorderedAt keeps such evidence from forgotten
// scrapes.
func (t *Table) blamesClocks(g *target, horizon int64) bool {
	isSettled := func(sc *scrape) bool { return sc.time+g.interval() <= horizon }
	return g.disorderedAt > t.clock-disorderMemory || t.isReadLateTwice(g, t.clock, isSettled)
}
