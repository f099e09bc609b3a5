package fill

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file has the rules for one sample of the current source.

// admitSample reports whether a sample of the current source stays in its request. Before that, it settles the held
// samples that precede it in its series. A sample that does not stay is either deduplicated or postponed.
func (a *admission) admitSample(r *row, s *inspected) (isKept bool) {
	if s.Time > a.body.Believed || s.Time <= never {
		return true // its clock is wrong, and the storage will judge it
	}
	if a.followsCorrectedClock(r, s.Time) {
		// The series' last sample is from a wrong clock, and must not keep this one out.
		return true
	}
	g := a.targetOf(r)
	var sc *scrape
	if r.has(isScraped) {
		sc = g.find(a.current, s.Time)
	}
	if sc != nil && !r.has(isTargetInfo) {
		sc.flags |= isReal // a standby's request may have shown since Inspect that the series is scraped
	}
	if s.Kind != wire.StaleMarker { // a value shows that the current source has the series
		r.flags = r.flags&^isOnlyOfStandby | isOfCurrent
	}
	a.recordMetricOfCurrent(r, s.Sample)
	a.joinIfShared(r, a.current)
	switch {
	case a.hasSeveralAddresses: // what looks like a standby is the same server behind another proxy
		return a.admitBesideAddresses(r, s)
	case s.Time < r.last && r.lastBy == a.current && a.isAlone(a.current):
		return true // it sends its backlog after newer samples, and no replica has replaced the backlog
	case s.Time < r.last && a.body.GoesBack[r.hash]: // an application pushes this series out of order
		return true
	case sc == nil: // such as a rule's result, or a sample with the exporter's timestamp
		return a.admitWithoutScrape(r, g, s)
	}
	return a.admitOfScrape(r, g, sc, s)
}

// followsCorrectedClock reports whether a sample agrees with the node's clock, while the newest sample of its series is
// far ahead of both.
//
// Suppose that all clocks were two hours ahead and have been corrected. The table trusts the samples from that time
// until the group's time is set back, which takes at least 15 s. None of those samples can replace a present one.
func (a *admission) followsCorrectedClock(r *row, at int64) bool {
	return r.last-at > stepMax && max(at-a.body.NodeTime, a.body.NodeTime-at) <= skewMax
}

// admitWithoutScrape reports whether a sample of the current source stays in its request, if it belongs to no known
// scrape, such as the result of a rule. It first settles the held samples before it. No verdict applies, so only the
// order of its series can exclude the sample.
func (a *admission) admitWithoutScrape(r *row, g *target, s *inspected) (isKept bool) {
	if isHeld := a.postponeMarker(r, g, s); isHeld { // a failed scrape also ends the series with their own times
		return false
	}
	a.applyHeld(r, s.Time, &s.Reading, a)
	// The first sample of a series may come before its `up`, and still counts towards the size of that scrape.
	if r.last == never && !r.has(hasOwnTimes) {
		if first := g.find(a.current, s.Time); first != nil {
			g.count(first, r, s.Kind)
			if s.Kind == wire.Scraped && !r.has(isReport|isTargetInfo|isRule|isAlert) {
				first.flags |= hasFirstValue
			}
		}
	}
	return a.appendIfInOrder(r, g, s.Reading)
}

// admitOfScrape reports whether a sample of the current source's scrape sc stays in its request. It judges the scrape
// if it can, may postpone a sample that reports a failure, and writes the fills that precede the sample. If the scrape
// is skipped, the sample is left out only if another source's sample replaces it.
func (a *admission) admitOfScrape(r *row, g *target, sc *scrape, s *inspected) (isKept bool) {
	a.recordLoggedDistance(r, a.current, s.Sample)
	if sc.verdict == open {
		a.judgeIfPossible(r, g, sc, s)
	}
	if s.Kind != wire.Scraped && sc.state != good { // `up` = 0, or a marker of a scrape that may have failed
		isKept = a.admitFailure(r, g, sc, s)
		if !isKept {
			return false
		}
	}
	if r.held != 0 { // earlier held samples would be out of order after this one, so they are decided now
		a.applyHeld(r, a.settlesUpTo(r, g, sc, s), &s.Reading, a)
	}
	if s.Time > r.last || sc.verdict == skipped { // otherwise it is a retry, and is counted already
		g.count(sc, r, s.Kind)
	}
	// Another source's scrape has replaced this one. The sample stays all the same if it ends its series, if the series
	// is missing from that scrape, or if the log has nothing in its place.
	isReplaced := sc.verdict == skipped && s.Kind != wire.StaleMarker
	if isReplaced && !a.needsSkippedScrape(r, sc) && a.mayLeaveOut(r, s.Sample) {
		return false
	}
	return a.appendIfInOrder(r, g, s.Reading)
}

// judgeIfPossible gives a scrape of the current source its verdict, if this sample is evidence enough for one.
func (a *admission) judgeIfPossible(r *row, g *target, sc *scrape, s *inspected) {
	switch {
	case sc.state == unknown && a.isFilling && s.Kind == wire.StaleMarker && a.awaitsMarkerOfOther(r, sc):
		// The target's other series have ended with that later scrape, and the buckets of a histogram must end together.
		// Its `up` is behind the log, so the state may never become known.
		sc.verdict = skipped
	case sc.state == unknown, a.passesWaitingValues(r, sc):
		// The shard that shows whether the scrape succeeded has not been admitted. But if this report ends a hole, the
		// standbys' scrapes in the hole must be judged now, or its series would keep the hole.
		if a.isFilling && a.endsHoleAsReport(r, sc, s) {
			a.judgeBeforeReport(g, sc)
		}
	case !a.isFilling: // the group is pinned, or its fills are off or suspended
		a.judgeWithoutStandbys(g, sc)
	case a.mayHaveUnseenScrapes(r, sc): // earlier scrapes may be in a late shard, and would look like a hole
	default:
		a.judgeCurrent(g, sc)
	}
}

// awaitsMarkerOfOther reports whether the next scrape in the log after own is another source's failed one, whose stale
// marker for this series is still missing. That happens if a switchover falls between two shards.
func (t *Table) awaitsMarkerOfOther(r *row, own *scrape) bool {
	next := t.targetOf(r).after(own.time, isTaken)
	return next != nil && next.source != own.source && next.state != good && next.time > r.last && r.isLiveBy(next.source)
}

// passesWaitingValues reports whether a report has come ahead of the values of its good scrape, which may be pausing
// for a standby's scrape. Reports do not pause, and a verdict would end that wait.
func (a *admission) passesWaitingValues(r *row, sc *scrape) bool {
	return a.isFilling && r.has(isReport) && sc.state == good && a.expectsScrapeBefore(ownScrape{r.target, sc.time})
}

// admitFailure reports whether `up` = 0 or a stale marker stays in its request, if its scrape has failed or may have
// failed. If only the current source cannot reach the target, storing these samples would show an outage that did not
// happen. So the sample is postponed while a standby may still contradict the failure, or already has.
func (a *admission) admitFailure(r *row, g *target, sc *scrape, s *inspected) (isKept bool) {
	switch sc.verdict {
	case taken: // the target was really down
		return true
	case open:
		isHeld := false
		if a.isFilling && s.Time > r.last && a.needsEvidence(g, sc) { // a standby may yet contradict the failure
			isHeld = a.postpone(r, sc, s)
		}
		if !isHeld { // a part of the failure goes into the log now, so the rest must follow
			sc.flags |= hasMarker
		}
		return !isHeld
	}
	// The scrape is skipped. Its sample waits for a replacement, unless none can come.
	isMarker := s.Kind == wire.StaleMarker
	if isMarker && sc.state == failed && g.isLeftLiveByOutage(r, a.current) {
		return true // the log has the outage from another source, whose markers have not ended this series
	}
	if isMarker && g.getsNoFillsAsBucket(r, s.Time) {
		return true // the standby names its buckets differently, so no fill will continue this one
	}
	if s.Time <= r.last {
		return true // the log is past it, so there is nothing to wait for; appendIfInOrder decides
	}
	isHeld := a.postpone(r, sc, s)
	return !isHeld
}

// settlesUpTo returns the time before which the held samples of a series must be written or dropped, now that the
// current source's sample s of scrape sc has arrived. That is usually the time of s. But if s is so late that fills
// have replaced its good scrape, the time is extended past those fills, so that this series gets them like the rest of
// its target.
func (a *admission) settlesUpTo(r *row, g *target, sc *scrape, s *inspected) int64 {
	switch {
	case sc.verdict != skipped, sc.state != good: // the usual case: no fill has replaced a good scrape
		return s.Time
	case s.Kind == wire.StaleMarker && g.getsNoFillsAsBucket(r, s.Time): // this bucket gets none of those fills
		return s.Time
	case s.Kind == wire.Scraped && g.isSameRoundAsLast(r, sc): // the log's last sample replaces s, not a later fill
		return s.Time
	}
	return g.replacedUntil(sc, a.current)
}

// endsHoleAsReport reports whether a sample ends a hole for which its series has held samples, without showing whether
// its own scrape succeeded. This applies to reports and target info. The held samples must be decided now, because they
// would be out of order after this sample; see judgeBeforeReport.
func (t *Table) endsHoleAsReport(r *row, own *scrape, s *inspected) bool {
	if !r.has(isReport|isTargetInfo) || s.Kind != wire.Scraped || r.held == 0 {
		return false
	}
	endsHole := r.isLive() && holes.IsHole(s.Time-r.last, t.targetOf(r).intervalOf(r))
	return endsHole && !t.mayHaveUnseenScrapes(r, own)
}

// judgeBeforeReport judges the scrapes in the hole before own, a scrape of the current source of which only reports
// are admitted. The report series cannot wait for the shard that shows whether own succeeded. That result matters only
// for scrapes close to own, which are not judged here. So own is treated as good for the duration of the call, which
// makes it the end of the hole.
func (t *Table) judgeBeforeReport(g *target, own *scrape) {
	state := own.state
	own.state = good
	t.judgeBefore(g, own.time-t.distanceBefore(g.interval())+1)
	own.state = state
}

// needsSkippedScrape reports whether a series needs its sample from own, a skipped scrape of the current source,
// because the scrape that has replaced own does not contain the series.
//
// Suppose that server a dies after sending one of two shards, so half of its last scrape is in the log. After the
// switchover, b's scrape of that round is skipped, except for the series that a never sent.
func (t *Table) needsSkippedScrape(r *row, own *scrape) bool {
	g := t.targetOf(r)
	if !r.isLive() { // own may begin the series, unless later scrapes in the log lack it
		return own.time >= g.othersTakenUpTo
	}
	// Another source's scrape has followed the series' last sample, and own is far enough from that sample.
	lacked := g.after(r.last+1, isTakenAndGood)
	return lacked != nil && lacked.source != t.current && !g.isSameRoundAsLast(r, own)
}

// isSameRoundAsLast reports whether sc is less than half an interval after the newest logged sample of a live series.
// The series then already has a sample for that round, and sc cannot stand in for a later scrape that the series lacks.
func (g *target) isSameRoundAsLast(r *row, sc *scrape) bool {
	return r.isLive() && holes.IsSameRound(sc.time-r.last, g.interval())
}

// replacedUntil returns the end of the period in which other sources' scrapes replace own, a skipped scrape of the
// current source. The period includes the newest taken scrape of another source, but ends at the current source's next
// taken scrape if that comes first. The end is exclusive.
func (g *target) replacedUntil(own *scrape, current sourceID) int64 {
	end := max(own.time, g.othersTakenUpTo+1)
	isTakenOfCurrent := func(sc *scrape) bool { return sc.source == current && sc.verdict == taken }
	if next := g.after(own.time+1, isTakenOfCurrent); next != nil {
		return min(end, next.time)
	}
	return end
}

// mayHaveUnseenScrapes reports whether the current source may have scrapes before own that are still queued in other
// shards. If so, the time before own only looks like a hole, and must not be filled yet. r is the series through which
// own has become known.
//
// While a server catches up after an outage, its shards are minutes apart. A series that began at 10:05 may be the
// first that its shard sends of the target. It shows nothing about the scrapes from 10:00 to 10:05.
func (t *Table) mayHaveUnseenScrapes(r *row, own *scrape) bool {
	g := t.targetOf(r)
	last := g.before(own.time, isTaken)
	switch {
	case last == nil: // a new target: only samples without an `up` hint at earlier scrapes
		return g.hasSeriesAheadOfUp(own, t.current)
	case last.state != good: // the target was down, so the series is expected to begin only now
		return false
	case r.isLive() && r.last <= last.time: // the series has been there all along, and its shard sends in order
		return false
	case t.isSuperseded(g, own): // another source's scrapes have replaced that time anyway
		return false
	}
	// The series has begun since the log's last scrape. Other series must account for the time in between.
	return !g.knowsAllScrapes(last.time, t.evidenceSince(r, own), t.current)
}

// evidenceSince returns the time since which a series is known to have existed, at the latest the time of own, its
// present scrape. Its shard sends in order, so the series would have revealed any scrape of the current source between
// that time and own. It shows nothing about earlier scrapes.
func (t *Table) evidenceSince(r *row, own *scrape) int64 {
	since := own.time
	// A series that has ended while its target was up may have been absent from any scrape since.
	if r.isLive() || t.targetOf(r).lastIsOfFailure(r) {
		since = min(since, r.last)
	}
	if r.held != 0 { // a held sample shows that it existed too
		since = min(since, t.held.oldest(r).time)
	}
	return since
}

// lastIsOfFailure reports whether the newest sample of a series in the log is from a scrape that has failed, or may
// have. A series that has ended there has only ended with its target, and is expected back.
func (g *target) lastIsOfFailure(r *row) bool {
	sc := g.find(r.lastBy, r.last)
	return sc != nil && sc.state != good
}

// knowsAllScrapes reports whether the current source's scrapes between two times leave no hole, and more than reports
// have arrived for each of them. If so, no scrape of that period can still be waiting unseen in a late shard.
func (g *target) knowsAllScrapes(from, until int64, current sourceID) bool {
	for at := from; at < until; {
		next := g.after(at+1, isOf(current))
		if next == nil || holes.IsHole(min(until, next.time)-at, g.interval()) { // a scrape is missing here
			return false
		}
		hasOnlyReports := next.state == unknown && !next.has(hasPostponed|hasMarker)
		if hasOnlyReports && next.time < until { // its values or markers are still in another shard
			return false
		}
		at = next.time
	}
	return true
}

// hasSeriesAheadOfUp reports whether the current source has sent no `up` of a target yet, but has sent samples from
// before own that match no real scrape. These samples may belong to earlier scrapes whose `up` is still in a late
// shard.
func (g *target) hasSeriesAheadOfUp(own *scrape, current sourceID) bool {
	isUnplaced := func(sc scrape) bool { return sc.source == current && !sc.has(isReal) }
	return g.presenceOf(current).newest() == never && slices.ContainsFunc(g.scrapes[:g.search(own.time)], isUnplaced)
}

// judgeWithoutStandbys gives a scrape of the current source its verdict while the group gets no fills. The scrape is
// taken, even a failed one, unless an earlier fill or a scrape from before a switchover has replaced it.
func (t *Table) judgeWithoutStandbys(g *target, sc *scrape) {
	if t.isSuperseded(g, sc) {
		sc.verdict = skipped
		return
	}
	t.take(g, sc, false)
}

// needsEvidence reports whether a failed scrape of the current source should wait. A standby may still show that the
// target was up, or may have a fill that must be stored first.
func (t *Table) needsEvidence(g *target, own *scrape) bool {
	if own.has(hasMarker) { // a part of the failure is in the log already
		return false
	}
	mayBeStored := func(sc *scrape) bool { return sc.verdict == taken || isOpenAndGood(sc) }
	if last := g.before(own.time, mayBeStored); last != nil && last.verdict == open {
		// A good scrape before the failure has no verdict yet. After the markers, it could not be stored any more.
		return true
	}
	return t.crossCheck(g, own) != uncontradicted
}
