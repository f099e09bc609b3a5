package fill

import "github.com/highlander-io/highlander/internal/wire"

// A series ends with a stale marker. judgeEnd decides about every held marker, whether it is a standby's or a postponed
// marker of the current source.

// end is the verdict on a held stale marker.
type end uint8

const (
	falseEnd            end = iota // the series continues, or has ended already
	trueUnlessContinued            // it is true unless the series continues before the marker is overdue
	trueEnd
)

// judgeEnd decides whether the stale marker h, the oldest held sample of a scraped series, really ends the series. The
// result is trueEnd if it must be written, falseEnd if it can be dropped, and trueUnlessContinued if that depends on
// whether the current source continues the series. sc is its scrape, and next is the current source's next sample. Both
// may be nil.
func (t *Table) judgeEnd(r *row, h *held, sc *scrape, next *wire.Reading) end {
	switch {
	case t.judgeOrder(r, h).isDecided(): // the log is past the marker, or has ended the series already
		return falseEnd
	case t.endsByVerdict(r, h, sc, next): // the log has the marker's scrape or its outage, or will have
		return trueEnd
	case next != nil, sc == nil: // the current source continues the series, or nothing more can be learned
		return falseEnd
	case t.held.sourceOf(h) == t.current: // a standby has contradicted it; settleOldest looks for its replacement
		return falseEnd
	}
	return t.judgeSkippedEndOfStandby(r, h, sc)
}

// endsByVerdict reports whether the verdicts on the target's scrapes confirm a held stale marker, so that it must be
// written. sc is its scrape, and next is the current source's next sample. Both may be nil.
func (t *Table) endsByVerdict(r *row, h *held, sc *scrape, next *wire.Reading) bool {
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	followsItsBuckets := sc != nil && sc.has(hasEndedBuckets) && r.lastBy == from
	switch {
	case r.has(isAlert): // alerts belong to no scrape, and are never filled
		return false
	case g.isLeftLiveByOutage(r, from), followsItsBuckets:
		// The log shows the target as down, but nothing has ended this series. It needs one marker, whatever the
		// verdict on the marker's scrape is.
		return !t.hasBetterMarker(r, h, next)
	case from != t.current: // a standby's marker is stored with its scrape
		return sc != nil && sc.verdict == taken
	}
	// A postponed marker is true unless a standby has contradicted it. Even then, a bucket that gets no fills ends.
	return t.isPostponedNeeded(r, sc) || g.getsNoFillsAsBucket(r, h.time)
}

// judgeSkippedEndOfStandby judges a standby's marker whose scrape is not stored. If a series ends while the current
// source restarts, the current source never writes a marker for it, and queries would show the series for five more
// minutes. So the standby's marker counts as true unless the series continues.
func (t *Table) judgeSkippedEndOfStandby(r *row, h *held, sc *scrape) end {
	switch {
	case !t.isEndOfSeries(t.targetOf(r), sc, h): // the standby has merely failed to reach the target
		return falseEnd
	case sc.state == good: // the target has responded without the series
		return trueUnlessContinued
	case t.holdsMarkerOfLastWriter(r, t.held.sourceOf(h)), t.hasBetterMarker(r, h, nil):
		return falseEnd // this marker is from a failed scrape, and a better one is held
	}
	return trueUnlessContinued
}

// isRemovedWithoutFills reports whether the current source has ended a target's `up` with a stale marker, and no good
// scrape from the time of the postponed sample h on will be stored. Waiting for a replacement of h is then pointless.
// This happens if a standby's scrape contradicted h just before the target stopped responding, or got new labels.
func (g *target) isRemovedWithoutFills(h *held, current sourceID) bool {
	isRenamed := g.renamedAt >= h.time-g.interval() // then the scrapes without a verdict will be skipped too
	mayFollow := func(sc *scrape) bool {
		return isTakenAndGood(sc) || isOpenAndGood(sc) && !isRenamed
	}
	return g.presenceOf(current).hasRemoved && g.after(h.time, mayFollow) == nil
}

// isGone reports whether the first good scrape in the log after a series' last sample is complete and does not contain
// the series. The series has then ended and is not merely in a late shard, so there is no reason to wait for a retry.
func (t *Table) isGone(r *row) bool {
	if !r.isLive() || r.has(isUp|isReport) { // the size of a scrape does not count these
		return false
	}
	g := t.targetOf(r)
	next := g.after(r.last+1, isTakenAndGood)
	if next == nil || g.sharesUp() { // no scrape has followed, or it may be another endpoint's
		return false
	}
	isOfNext := func(h *held) bool { return h.time == next.time && h.kind == wire.Scraped }
	return !t.held.contains(r, next.time, isOfNext) && g.isSurelyWhole(next)
}

// isEndOfSeries reports whether a standby's stale marker h, from its scrape sc, means that the series has ended, and
// not merely that the standby could not reach the target.
func (t *Table) isEndOfSeries(g *target, sc *scrape, h *held) bool {
	if sc.state == good { // the target has responded without the series
		return true
	}
	// A marker is valid if no good scrape has followed it. Unless its source sent it while it was current, the interval
	// must be known: the next scrape of a slow job may not be due yet.
	wasPostponed := t.held.requests[h.request].own != nil
	if (wasPostponed || g.step.isConfirmed) && g.after(sc.time, isGood) == nil {
		return true
	}
	last := g.before(forever, isTaken)
	if last == nil { // the log has no scrape that could confirm the end
		return false
	}
	isDownInLog := last.state == failed
	currentWentOnWithout := last.source == t.current && last.time > sc.time
	return isDownInLog || currentWentOnWithout
}

// holdsMarkerOfLastWriter reports whether the table holds a stale marker from the source that last wrote the series,
// unless that source is besides. The caller has a marker from a failed scrape of besides, and does not need it if the
// series' last writer ends the series itself.
func (t *Table) holdsMarkerOfLastWriter(r *row, besides sourceID) bool {
	return r.lastBy != besides && t.held.contains(r, forever, func(h *held) bool {
		return h.kind == wire.StaleMarker && t.held.sourceOf(h) == r.lastBy
	})
}

// isMarkerBehindFills reports whether the held sample h is a stale marker that the fills have already reached: its
// scrape sc is itself a fill, or sc is the current source's and the next taken scrape is a fill. Verdicts are usually
// applied when a series' next sample arrives, but a series that has ended gets none. So Release decides about such a
// marker without waiting until it is due.
func (t *Table) isMarkerBehindFills(g *target, sc *scrape, h *held) bool {
	if h.kind != wire.StaleMarker {
		return false
	}
	next := g.after(sc.time, isTaken)
	if next == nil || !next.has(isFill) { // no fill has reached the marker
		return false
	}
	return next == sc || sc.source == t.current
}

// isLeftLiveByOutage reports whether a series that from wrote last is still live in the log, although all taken scrapes
// of its target since then have failed, and there is at least one. A failed scrape ends only the series that its own
// source had, so this series still needs a stale marker of from. `up` and the reports continue during an outage, and
// never count.
func (g *target) isLeftLiveByOutage(r *row, from sourceID) bool {
	if !r.isLiveBy(from) || r.has(isUp|isReport) {
		return false
	}
	return g.after(r.last+1, isTaken) != nil && g.after(r.last+1, isTakenAndGood) == nil
}

// hasBetterMarker reports whether the held stale marker h is unnecessary because another marker ends its series. That
// marker is preferred, so that the series ends at the same time as the series in other shards. next is the current
// source's next sample, or nil.
func (t *Table) hasBetterMarker(r *row, h *held, next *wire.Reading) bool {
	g := t.targetOf(r)
	if sc := g.find(t.held.sourceOf(h), h.time); sc != nil && (isTaken(sc) || sc.has(hasEndedBuckets|endsSkipped)) {
		return false // other buckets may have ended with this scrape already, and a histogram must end as a whole
	}
	if next != nil && next.Kind == wire.StaleMarker { // the current source is about to end the series itself
		return true
	}
	isMarkerOfTakenScrape := func(other *held) bool {
		if other == h || other.kind != wire.StaleMarker {
			return false
		}
		sc := g.find(t.held.sourceOf(other), other.time)
		return sc != nil && sc.verdict == taken
	}
	return t.held.contains(r, h.time+g.interval(), isMarkerOfTakenScrape)
}
