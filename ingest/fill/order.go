package fill

import (
	"math"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file keeps each series in order where the current source's samples meet another source's samples.

// appendIfInOrder reports whether a sample of the current source may follow the newest one of its series, and records
// it if so. It then drops the standbys' held samples that the new sample covers.
func (a *admission) appendIfInOrder(r *row, g *target, s wire.Reading) (isKept bool) {
	if s.Time <= r.last && r.isBehindMarkerOnly(a.current, s.Sample) {
		return true // the exporter's timestamps lag, and a stale marker replaces no value
	}
	if r.lastBy == a.current && s.Time <= r.last {
		if r.has(isFilled) { // the table has written it already, and another path or a retry brings it again
			return false
		}
		// This is a retry, or the source itself sends out of order. The storage decides about that, unless a fill lies
		// in between.
		mayBeBehindFill := r.has(isMixed) && s.Time <= g.othersTakenUpTo && s.Time < r.last
		return !mayBeBehindFill
	}
	followsOther := r.last != never && !r.hasValueOf(a.current) // a fill, or the former source
	if followsOther && a.conflictsWithOther(r, g, s) {
		return false
	}
	if r.has(isUp) {
		a.countMissedScrapes(r, g, s)
	}
	r.recordLogged(g, a.current, s)
	g.currentSentUpTo = max(g.currentSentUpTo, s.Time)
	for r.held != 0 { // a standby's sample of the same round may have arrived first
		h := a.held.oldest(r)
		isPostponedSample := a.held.sourceOf(h) == a.current // it is dropped only for a replacement
		if isPostponedSample || !g.isCovered(r, h.reading().Sample) {
			break
		}
		a.settle(r, drop(logIsNear), nil)
	}
	return true
}

// isBehindMarkerOnly reports whether s, which is not newer than its series in the log, is a value that only a stale
// marker has overtaken. A marker has the time of its scrape, so if an exporter's timestamps are 90 s old, the values of
// the next 90 s are older than the marker. Nothing in the log replaces them.
func (r *row) isBehindMarkerOnly(from sourceID, s wire.Sample) bool {
	switch {
	case s.Kind != wire.Scraped, !r.has(isEnded):
		return false
	case r.has(isScraped) && r.lastBy != from: // the other source's scrapes have replaced this one
		return false
	}
	return s.Time > r.lastValueTime()
}

// lastValueTime returns the time of the series' last value in the log, up to a second too late. It returns never if the
// value is too far behind a stale marker for markerLead.
func (r *row) lastValueTime() int64 {
	if r.markerLead == math.MaxUint8 {
		return never
	}
	return r.last - int64(r.markerLead)*1000
}

// conflictsWithOther reports whether a sample of the current source cannot follow another source's value, which a fill
// or the source before a switchover has stored.
func (t *Table) conflictsWithOther(r *row, g *target, s wire.Reading) bool {
	switch {
	case r.lastBy == t.current:
		// The value is from another source, so the current source's last sample is a stale marker. The target was down,
		// so a fall means a restart unless the clocks differ.
		return t.wouldFall(r, t.current, s) && t.isDisordered(g, s.Time)
	case s.Time <= r.last: // it would be out of order
		return true
	case s.Kind == wire.StaleMarker: // a series is ended only once
		return r.has(isEnded)
	case t.wouldFall(r, t.current, s): // rate() would take the lower value for a reset
		return true
	case s.Kind != wire.Scraped, !r.has(isScraped): // `up` = 0 and samples without a scrape need no distance
		return false
	}
	last := g.find(r.lastBy, r.last)
	return last != nil && s.Time <= t.coveredUntil(g, last) // it is too close to the other source's scrape
}

// countMissedScrapes counts the scrapes that the log lacks before a sample of `up`. Neither the current source nor a
// fill has supplied them; see MissedScrapes.
func (t *Table) countMissedScrapes(up *row, g *target, s wire.Reading) {
	if up.isLive() && g.step.isConfirmed && s.Kind != wire.StaleMarker {
		intervals := (s.Time - up.last + g.interval()/4) / g.interval()
		t.missed += uint64(max(0, intervals-1))
	}
}

// moveEarlierSamples moves the series' earlier samples out of the request that is being admitted, and into the list of
// fills. It is called before a held sample of the series is written. Fills are committed before the request, so that
// sample would otherwise overtake them.
func (a *admission) moveEarlierSamples(r *row) {
	if r.lastBy != a.current || r.last < a.body.Counts.MinTime { // the series' last sample is not from this request
		return
	}
	for i := range a.inspected[:a.at] {
		s := &a.inspected[i]
		isOfSeries := s.row == a.inspected[a.at].row
		if isOfSeries && s.handling == stays && s.Time <= a.body.Believed { // an implausible time precedes no fill
			s.handling = isMoved
			a.addFill(r, a.ownRequest(s.series), uint32(s.series), s.Time)
		}
	}
}

// recordLogged records the newest sample of a series in the log. It also learns from the step to that sample: the
// interval of a series with its own times, the fall of a counter, and whether there was a hole. A stale marker leaves
// r.value unchanged, so that a counter can still be compared with its last real value.
func (r *row) recordLogged(g *target, from sourceID, s wire.Reading) {
	if s.Kind != wire.StaleMarker {
		if from == r.lastBy && r.has(hasOwnTimes) && r.isLive() { // only two values of one source show an interval
			r.setStep(s.Time - r.last)
		}
		if s.Value < r.value && r.has(isCounter) {
			r.recordLoggedFall(g, from, s)
		}
		if r.distrustFor > 0 && s.Value >= r.value {
			// After a small fall, each value that does not fall restores some trust.
			r.distrustFor--
		}
		r.value = s.Value
		r.markerLead = 0
	} else {
		// Keep the distance to the last value, so that values with lagging timestamps can pass the marker.
		r.markerLead = uint8(min(int64(r.markerLead)+(s.Time-r.last)/1000, math.MaxUint8))
	}
	interval := max(int64(g.step.usual), int64(g.step.slowest), int64(r.step)*100)
	r.set(followsHole, !r.isLive() || holes.IsHole(s.Time-r.last, interval))
	r.set(hasOthersValue, s.Kind == wire.StaleMarker && !r.hasValueOf(from))
	if r.last != never && from != r.lastBy { // from now on, an older sample of the current source may be behind a fill
		r.flags |= isMixed
	}
	if r.has(isBucket) && s.Kind != wire.StaleMarker {
		g.bucketLoggedAt = max(g.bucketLoggedAt, s.Time)
	}
	if r.has(hasCustomBuckets) && s.Kind != wire.StaleMarker && !r.has(followsHole) &&
		r.last-g.bucketLoggedAt > scrapesWithoutBuckets*interval {
		g.bucketLoggedAt = never
	}
	r.last = s.Time
	r.lastBy = from
	r.set(isFilled, false)
	r.set(isEnded, s.Kind == wire.StaleMarker)
}

// recordLoggedFall records that a counter falls in the log. A reset explains only one fall of each series, so the
// target remembers in resetLoggedAt when the log first showed it.
func (r *row) recordLoggedFall(g *target, from sourceID, s wire.Reading) {
	if r.hasValueOf(from) { // within one source, the target was reset, or the series is a gauge
		r.recordFall(r.value, s.Value)
		g.recordReset(r.last, s.Time) // a new table learns it only here
	}
	// The target's other counters show the same reset a little later, and must not move that time. A fall shows a
	// further reset if one is known to have begun since, or if more time has passed than clock skew explains.
	reset := g.resetFrom(r.last, s.Time)
	isNewReset := reset != forever && reset > g.resetLoggedAt
	isLongAfterLast := s.Time > g.resetLoggedAt+skewMax
	if r.has(isScraped) && (isNewReset || isLongAfterLast) {
		g.resetLoggedAt = s.Time
	}
}

// setStep sets the interval of a series with its own times from a distance in milliseconds. It is stored in tenths of a
// second to fit into 16 bits.
func (r *row) setStep(distance int64) { r.step = uint16(min(distance, stepMax) / 100) }
