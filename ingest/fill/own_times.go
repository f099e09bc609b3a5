package fill

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// cAdvisor sets its own timestamps, and is usually scraped with track_timestamps_staleness. A failed scrape then ends
// all containers with stale markers. Unlike the values, these markers have the time of the scrape, so they can be
// postponed until that scrape has its verdict. settleMarker, in exchange.go, decides whether they are written.

// mayTrackStaleness reports whether a series has no scrape times, but may get stale markers from its target's scrapes.
// Buckets are excluded: without scrape times they get no fills, so nothing could replace their markers.
func (g *target) mayTrackStaleness(r *row) bool {
	return !r.has(isScraped|isRule|isAlert|isBucket|isTargetInfo) && g.hasScrapes()
}

// reviewScraped stops treating a series as scraped if its last sample lies between two consecutive samples of `up`.
// Among thousands of containers, some are first measured in the same millisecond as a scrape.
func (g *target) reviewScraped(r *row) {
	if !r.has(isScraped) || !r.isLive() { // there is nothing to correct, or no value to check
		return
	}
	if r.has(isUp|isReport) || g.hasUpAt(r.loggedMoment()) { // it does have the time of a scrape
		return
	}
	hasUpOfSource := func(sc *scrape) bool { return sc.source == r.lastBy && sc.has(hasUp) }
	before := g.before(r.last, hasUpOfSource)
	after := g.after(r.last, hasUpOfSource)
	if before != nil && after != nil && !holes.IsHole(after.time-before.time, g.interval()) {
		// No `up` is missing in between, so the sample's time cannot be a scrape's.
		r.flags = r.flags&^isScraped | hasOwnTimes
		r.setStep(g.interval())
	}
}

// postponeMarker postpones the stale marker of a series with its own times, if the marker's scrape may have failed only
// for the current source. Otherwise one timeout would end all of cAdvisor's containers, although the standby has them.
func (a *admission) postponeMarker(r *row, g *target, s *inspected) (isHeld bool) {
	if s.Kind != wire.StaleMarker || !g.mayTrackStaleness(r) { // it is a value, or a marker that no scrape has caused
		return false
	}
	if !a.isFilling { // no standby's sample could replace the marker
		return false
	}
	if !r.isLive() || s.Time <= r.last { // the series has ended already, or the log is past the marker
		return false
	}
	sc := g.find(a.current, s.Time)
	switch {
	case sc == nil || !g.mayBeScrape(sc): // no scrape has this time, as for a recording rule without a colon
		return false
	case sc.state == good: // the target has responded without the series: the container is really gone
		return false
	case sc.verdict == taken: // the target was really down, and the log gets that failure
		return false
	case sc.verdict == open && !a.needsEvidence(g, sc): // no standby can contradict the failure
		return false
	}
	return a.postpone(r, sc, s)
}

// mayBeScrape reports whether sc is a real scrape, or has the time at which one is due whose `up` may still be in
// another shard. A recording rule without a colon can have a target's labels too, but ends its series at other times.
func (g *target) mayBeScrape(sc *scrape) bool {
	jitter := g.interval() / 100
	distance := sc.time - g.presenceOf(sc.source).newest()
	return sc.has(isReal) || distance > jitter && (distance+jitter)%g.interval() <= 2*jitter
}

// postponedScrapeOf returns the scrape of the oldest postponed marker of a series with its own times, or nil.
func (t *Table) postponedScrapeOf(r *row) *scrape {
	g := t.targetOf(r)
	if r.has(isScraped) || !g.held.hasPostponed { // it is a scraped series, or its target has no postponed samples
		return nil
	}
	for h := range t.held.all(r) {
		if t.held.sourceOf(h) == t.current { // the current source's held samples are the postponed ones
			return g.find(t.current, h.time)
		}
	}
	return nil
}

// mayBeFalseEnd reports whether a held sample of a series with its own times is a stale marker that would end the
// series, perhaps only because one server could not reach the target.
func (t *Table) mayBeFalseEnd(r *row, h *held) bool {
	if h.kind != wire.StaleMarker {
		return false
	}
	from := t.held.sourceOf(h)
	if from == t.current { // it was postponed for that very reason
		return true
	}
	// A replica that has been filling the series has failed a scrape. Another server may still reach the target.
	sc := t.targetOf(r).find(from, h.time)
	return sc != nil && sc.state == failed && r.isLiveBy(from) && t.isReplica(from)
}

// staysUp reports whether sc has failed only for its own source: the log shows no outage of the target between sc and
// until. sc may be nil. If it is the current source's, it first gets its verdict if possible.
func (t *Table) staysUp(g *target, sc *scrape, until int64) bool {
	if sc == nil || sc.state != failed {
		return false
	}
	from := sc.time - g.interval() // the current source may have seen a standby's outage first
	if sc.source == t.current {
		from = sc.time
		t.judgeCurrent(g, sc)
		if sc.verdict != skipped { // no standby has contradicted the failure, or not yet
			return false
		}
	}
	down := g.after(from, func(other *scrape) bool { return other.state == failed && isInLog(other) })
	return down == nil || down.time >= until
}

// isFalseEndBefore reports whether a stale marker from sc is false, given that its series has a value at resumes.
//
// A scrape that times out after 10 s is sent together with the next one, so the current source may resume the series
// before the `up` = 0 arrives in another shard. The resumed series then shows that the marker was from a failure.
func (t *Table) isFalseEndBefore(g *target, sc *scrape, resumes int64, on *occasion) bool {
	lacksUp := sc != nil && sc.source == t.current && sc.state == unknown && g.mayBeScrape(sc)
	if lacksUp && on.next != nil && on.next.Kind == wire.Scraped {
		// Without the `up`, a standby's good scrapes on both sides must confirm it.
		return sc.verdict != taken && t.crossCheck(g, sc) == contradicted
	}
	return t.staysUp(g, sc, resumes) // the usual case, in which the scrape's result is known
}

// resumedScrapes returns the current source's scrapes whose stale markers are followed by a value in the inspected
// request, in series with their own times. Admitting the request will force a decision on these markers.
func (t *Table) resumedScrapes() (list []ownScrape) {
	markers := map[int32]int64{} // in the request itself, by row
	for i := range t.inspected {
		s := &t.inspected[i]
		r := &t.rows[s.row]
		if !t.targetOf(r).mayTrackStaleness(r) { // its markers are not postponed as those of a container
			continue
		}
		if s.Kind == wire.StaleMarker {
			markers[s.row] = s.Time
			continue
		}
		ended, hasEnded := markers[s.row]
		if sc := t.postponedScrapeOf(r); sc != nil { // a marker from an earlier request is older, and is decided first
			ended = sc.time
			hasEnded = true
		}
		// This value follows a marker, so the marker's scrape must be judged before the value is written.
		if id := (ownScrape{r.target, ended}); hasEnded && ended < s.Time && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// mayStayUp reports whether a stale marker of sc may still turn out to be false. sc may be nil.
func (t *Table) mayStayUp(g *target, sc *scrape, until int64) bool {
	switch {
	case sc == nil: // no scrape explains the marker, so nothing can contradict it
		return false
	case sc.state == unknown: // its `up` may be in a late shard
		return g.presenceOf(sc.source).newest() < sc.time
	case sc.source == t.current && sc.verdict == open: // a standby's next scrape may still contradict a failure
		return sc.state == failed
	}
	return t.staysUp(g, sc, until)
}

// findSampleAfterMarker returns the held sample before upTo that follows the series' oldest one, a stale marker, or nil.
// It skips the false markers of standbys. A later marker of the current source is returned, although it replaces
// nothing: it is postponed, so it is settled by itself after the first.
func (t *Table) findSampleAfterMarker(r *row, upTo int64) *held {
	g := t.targetOf(r)
	marker := t.held.oldest(r)
	for h := range t.held.all(r) {
		if h.time >= upTo { // it may not be written yet
			break
		}
		if h == marker {
			continue
		}
		from := t.held.sourceOf(h)
		isMarkerOfStandby := h.kind == wire.StaleMarker && from != t.current
		if isMarkerOfStandby && t.staysUp(g, g.find(from, h.time), h.time+g.interval()) {
			continue // only that standby has failed to reach the target, so its marker is false too
		}
		return h
	}
	return nil
}

// replacesMarker reports whether the held sample h can be written instead of an earlier stale marker from sc, in a
// series with its own times.
func (t *Table) replacesMarker(r *row, sc *scrape, h *held, on *occasion) bool {
	g := t.targetOf(r)
	if h.kind != wire.StaleMarker { // a value continues the series, if the target has stayed up until then
		return t.isFalseEndBefore(g, sc, h.time, on) && t.canFollow(r, h, on)
	}
	// The series ends anyway. If the target was still up at sc, a standby's later marker has the right time, provided
	// that the result of its scrape is known.
	from := t.held.sourceOf(h)
	end := g.find(from, h.time)
	isKnownEnd := from != t.current && end != nil && end.state != unknown
	return isKnownEnd && sc != nil && t.staysUp(g, sc, sc.time)
}

// judgeNearFailure decides about a standby's sample of a series with its own times, if a failed scrape has interrupted
// the series. Otherwise the outcome is undecided.
//
// The exporter's timestamps are too irregular to show a hole. But both servers get the same measurements, so each one
// that is in order can be stored.
func (t *Table) judgeNearFailure(r *row, h *held, on *occasion) outcome {
	g := t.targetOf(r)
	failure := t.postponedScrapeOf(r)
	isPostponedFailure := failure != nil && failure.state == failed
	switch {
	case isPostponedFailure && h.kind == wire.StaleMarker:
		// Both servers end the series. If the standby's scrape was good, the series is really gone, and its marker is
		// written below.
		if sc := g.find(t.held.sourceOf(h), h.time); sc != nil && sc.state == failed {
			return drop(seriesGoesOn) // the postponed marker ends the series if the target is down
		}
	case isPostponedFailure && t.staysUp(g, failure, h.time):
		// Only the current source has failed, so the standby's value is written below.
	case !g.hasEndedByFailure(r), h.kind == wire.StaleMarker, !t.isReplica(t.held.sourceOf(h)):
		return outcome{} // it is not a replica's value after an outage either, so the usual rules apply
	case on.next == nil:
		// The standby has reached the target again after a real outage, and the current source has not resumed the
		// series. The sample waits while the standby's scrape may still be filled.
		if on.horizon != nil && !t.isTargetLacked(r, h) && t.delayOf(r, h, *on.horizon).shardMayRetry {
			return wait(seriesMayGoOn)
		}
		return outcome{}
	default:
		// The current source resumes the series after a real outage, and the standby has reached the target first.
	}
	if !t.canFollow(r, h, on) {
		return outcome{}
	}
	return write(bridgesFailure)
}

// hasEndedByFailure reports whether a series has ended in the log, and a failed scrape may be the reason.
func (g *target) hasEndedByFailure(r *row) bool {
	if !r.has(isEnded) {
		return false
	}
	if end := g.find(r.lastBy, r.last); end != nil && end.has(isReal) { // in a good scrape, the series has really ended
		return end.state != good
	}
	// The marker's scrape is not known, so the source's last `up` = 0 must tell.
	return g.presenceOf(r.lastBy).lastFailed >= r.last
}

// canFollow reports whether a standby's sample of a series with its own times can be the series' next one in the log
// now.
func (t *Table) canFollow(r *row, h *held, on *occasion) bool {
	from := t.held.sourceOf(h)
	switch {
	case from == t.current: // it is a postponed sample, not a standby's
		return false
	case t.judgeByRelation(r, h, on.next).isDecided(): // the current source has the target under other labels
		return false
	case t.judgeOrder(r, h).isDecided(): // it would be out of order, or make a counter fall
		return false
	case h.kind == wire.StaleMarker: // only a good scrape shows that the series has really ended
		sc := t.targetOf(r).find(from, h.time)
		return sc != nil && sc.state == good
	case on.next != nil: // a counter must not fall to the current source's next value either
		return !r.has(isCounter) || !isLower(on.next.Value, h.value)
	}
	// During Release, the current source may still send its own sample until this one is due.
	return on.horizon == nil || t.delayOf(r, h, *on.horizon).overdueBy >= 0
}
