package sim

import (
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/fsm"
)

// This file has all that the checks let pass. A check reports each violation together with the excuse that a function of
// this file finds for it, and outcome.record counts that. test/README.md explains each name.
//
// Nothing excuses a lost sample of the current source, or an outage that all servers saw and that is not stored.

// excuse names a reason why a violation is not held against the product.
type excuse string

const (
	noExcuse excuse = ""

	lostShard     excuse = "lost-shard"
	gapEdge       excuse = "gap-edge"
	sharedUp      excuse = "shared-up"
	splitScrape   excuse = "split-scrape"
	secondMarker  excuse = "second-marker"
	unendedForm   excuse = "unended-form"
	passedForm    excuse = "passed-form"
	firstFailure  excuse = "first-failure"
	ownTarget     excuse = "own-target"
	lostBuffer    excuse = "lost-buffer"
	noFills       excuse = "no-fills"
	lateStandby   excuse = "late-standby"
	clockSkew     excuse = "clock-skew"
	wrongMajority excuse = "wrong-majority"
	clockWasAhead excuse = "clock-was-ahead"
	oldVersion    excuse = "old-version"
	newRules      excuse = "new-rules"
	splitMarkers  excuse = "split-markers"
	unclearReset  excuse = "unclear-reset"
	failingGroup  excuse = "failing-group"
	slowSearch    excuse = "slow-search"
	probedSeries  excuse = "probed-series"

	standIn       excuse = "stand-in"
	noRoom        excuse = "no-room"
	aloneAtEdge   excuse = "alone-at-edge"
	neverEnded    excuse = "never-ended"
	refusedAnyway excuse = "refused-anyway"
	storageFails  excuse = "storage-fails"
	justResumed   excuse = "just-resumed"
	slowExporter  excuse = "slow-exporter"
	noWindow      excuse = "no-window"
	expired       excuse = "expired"
)

// exceptions are the cases in which the product breaks a promise.
var exceptions = []excuse{
	lostShard, lostBuffer, noFills, lateStandby, clockSkew, wrongMajority, clockWasAhead, oldVersion, newRules,
	splitMarkers, unclearReset, failingGroup, slowSearch, probedSeries, gapEdge, sharedUp, splitScrape, secondMarker,
	unendedForm, passedForm, firstFailure, ownTarget,
}

// ordinaryExceptions are the exceptions that an ordinary world may need.
var ordinaryExceptions = []excuse{
	lostShard, gapEdge, sharedUp, splitScrape, secondMarker, unendedForm, passedForm, firstFailure, ownTarget,
}

// bounds are the cases that no promise covers, because no product could do better. They hold in every world.
var bounds = []excuse{
	standIn, noRoom, aloneAtEdge, neverEnded, refusedAnyway, storageFails, justResumed, slowExporter, noWindow, expired,
}

func (w *world) allows(why excuse) bool {
	return why != noExcuse && (!w.isOrdinary || slices.Contains(ordinaryExceptions, why) || slices.Contains(bounds, why))
}

// Clocks.

// skew returns how much the clocks of the group's servers differ.
func (g *group) skew() time.Duration {
	var least, most time.Duration
	for _, s := range g.servers {
		least, most = min(least, s.skew), max(most, s.skew)
	}
	return most - least
}

// areApart says whether the clocks of two servers differ by more than the guard.
func areApart(a, b *server) bool { return (a.skew - b.skew).Abs() > guard }

// isMisordered says whether a difference of clocks has put two scrapes of a target into the wrong order shortly before a
// moment. Its counters then contradict its timestamps, and it gets no fills for five minutes.
func (v *view) isMisordered(t *target, at time.Duration) bool {
	if v.group.skew() <= guard || t == nil {
		return false
	}
	type made struct {
		*scrape
		by *server
	}
	var recent []made
	for _, s := range v.group.servers {
		for _, sc := range s.scrapes[t] {
			if sc.isGood && sc.began > at-6*time.Minute && sc.began < at+2*t.interval+v.group.skew() {
				recent = append(recent, made{sc, s})
			}
		}
	}
	return slices.ContainsFunc(recent, func(a made) bool {
		return slices.ContainsFunc(recent, func(b made) bool {
			return areApart(a.by, b.by) && a.time < b.time && a.began+a.takes > b.began+b.takes
		})
	})
}

// isOwnClockWrong says whether a server of the group had a clock that was off by hours around a moment.
func (v *view) isOwnClockWrong(at time.Duration) bool {
	margin := v.group.late + time.Minute
	return v.lasting == lastsClock && at > v.calm || slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventClocks && e.group == v.group && e.at <= at+margin && e.until >= at-margin
	})
}

// isMajorityWrong says whether the nodes and a server, or two servers, had wrong clocks at one of some moments.
func (v *view) isMajorityWrong(moments ...time.Duration) bool {
	margin := v.group.late + 2*time.Minute
	return slices.ContainsFunc(moments, func(at time.Duration) bool {
		wrong := 0
		for _, e := range v.story {
			isWrong := e.kind == eventNodeClock || e.kind == eventClocks && e.group == v.group
			if isWrong && e.at-margin <= at && e.until+margin >= at {
				wrong++
			}
		}
		// What a server has left in the state stays for as long as the nodes confirm it.
		isConfirmed := slices.ContainsFunc(v.story, func(e event) bool {
			return e.kind == eventNodeClock && e.at <= at && e.until+time.Minute >= at && v.isOwnClockWrong(e.at)
		})
		return wrong > 1 && v.isOwnClockWrong(at) || isConfirmed
	})
}

// Scrapes that came in part, or late.

// excuseForPart says why highlander never had the whole of a scrape.
func (v *view) excuseForPart(sc *scrape) excuse {
	first, last, isWhole := sc.acked()
	// A server that is cut off and replaced is as good as dead, although the rest comes later.
	isCutOff := slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		const formerWaitMax = 40 * time.Second
		at := momentOf(s.At)
		isSilent := s.Reason == fsm.ReasonSilence || v.happened(eventCutOff, at, at) && last-first > failoverTimeout
		return at >= first && (isSilent && at <= last || at+formerWaitMax <= last)
	})
	if !isWhole || isCutOff {
		return lostShard
	}
	wasBuffered := slices.ContainsFunc(sc.samples, func(m *sample) bool { return m.status == 202 })
	isBufferLost := slices.ContainsFunc(v.story, func(e event) bool {
		return e.kind == eventBufferLost && e.at >= first && e.at <= last+3*time.Minute
	})
	if wasBuffered && isBufferLost {
		return lostBuffer
	}
	return noExcuse
}

// excuseForParts is excuseForPart for any scrape of a target between two moments, of which something has arrived.
func (v *view) excuseForParts(t *target, from, to time.Duration) (why excuse) {
	for _, s := range v.group.servers {
		for scraped, list := range s.scrapes {
			for _, sc := range list {
				if scraped != t && scraped.upstream != t || sc.began < from || sc.began > to {
					continue
				}
				if _, last, _ := sc.acked(); last > 0 && why != lostShard {
					why = firstOf(v.excuseForPart(sc), why)
				}
			}
		}
	}
	return why
}

func firstOf(list ...excuse) excuse {
	for _, why := range list {
		if why != noExcuse {
			return why
		}
	}
	return noExcuse
}

func excuseIf(applies bool, why excuse) excuse {
	if applies {
		return why
	}
	return noExcuse
}

// isLate says whether a standby's scrape was not there as a whole when highlander took the first part of another
// scrape. An attempt that got 503 does not count, unless it was committed all the same.
func (v *view) isLate(sc, other *scrape) bool {
	_, last, _ := sc.acked()
	return slices.ContainsFunc(other.samples, func(m *sample) bool {
		return m.acked > 0 && m.sent <= last || m.offered <= last && v.loggedAt(m) <= last
	})
}

// isLateForNext is isLate for the scrape that follows a sample at its server. Without one, two intervals count.
func (v *view) isLateForNext(sc *scrape, m *sample) bool {
	t := m.series.target
	_, next := m.from.around(t, m.time)
	_, last, _ := sc.acked()
	return next != nil && v.isLate(sc, next) || last > m.acked+2*t.interval
}

// Excuses for what is false.

func (v *view) excuseForFall(last, m *sample) excuse {
	switch {
	case last.from != m.from && !v.group.getsFills():
		return noFills
	case areApart(last.from, m.from) && m.series.target.wasReset(readAt(m), readAt(last)):
		return clockSkew // a real reset is stored twice
	case v.isMajorityWrong(momentOf(m.time), v.loggedAt(m), v.loggedAt(last)):
		return wrongMajority
	}
	return noExcuse
}

// excuseForTornScrape is for a bucket's sample, at whose time a query sees something else of another bucket, or nil.
func (v *view) excuseForTornScrape(m *sample, other *series, seen *sample) excuse {
	t, at := m.series.target, momentOf(m.time)
	reach := 2*max(t.interval, v.group.targets[0].interval) + v.group.skew() + guard
	if why := v.excuseForParts(t, at-reach, at+reach); why != noExcuse {
		return why
	}
	isOfTwoServers := slices.ContainsFunc([]*series{m.series, other}, func(s *series) bool {
		near := between(v.stored[s], m.time-lookback.Milliseconds(), m.time+reach.Milliseconds())
		return slices.ContainsFunc(near, func(o *sample) bool { return o.from != m.from })
	})
	// A backfill ends the hole of a target that gets no fills with the oldest scrape of the standby buffer.
	isFirstAfterHole := len(between(v.stored[m.series], m.time-2*t.interval.Milliseconds(), m.time)) == 0
	isOldestBuffered := m.status == 202 && isFirstAfterHole && v.loggedAt(m) > m.acked+90*time.Second
	// A new leader may store the rest of a scrape's markers, of which the old one had left out some.
	isLeftOut := func(e *sample) bool {
		return e.from == m.from && e.isMarker() && e.acked > 0 && v.happened(eventLeader, e.acked-time.Second, m.acked)
	}
	switch {
	case !v.group.getsFills() && (isOfTwoServers || seen == nil && m.status == 202):
		return noFills
	case v.isMajorityWrong(at, v.loggedAt(m)):
		return wrongMajority
	case isOldestBuffered && v.isMisordered(t, at):
		return clockSkew
	case m.isMarker() && slices.ContainsFunc(between(other.samples, m.time-1, m.time+1), isLeftOut):
		return splitMarkers
	}
	return noExcuse
}

// excuseForTwoVersions is for a sample of one version of a series, at whose time a query sees an older sample of another.
func (v *view) excuseForTwoVersions(old, m *sample) excuse {
	// A server does not end the series that it had before its restart, or that only another server had.
	later := between(old.series.samples, old.time+guard.Milliseconds(), m.time+1)
	ends := slices.DeleteFunc(slices.Clone(later), func(e *sample) bool {
		isUsable := e.from == old.from || old.series.kind != ruleInfo // a standby's markers of rules are no fills
		return !isUsable || !e.isMarker() || e.acked == 0
	})
	isOwnEnd := func(e *sample) bool { return e.from == m.from }
	if len(ends) == 0 || old.from == m.from && !slices.ContainsFunc(ends, isOwnEnd) {
		return neverEnded
	}
	t, at := m.series.target, momentOf(m.time)
	interval := max(t.interval, ruleInterval)
	isEndedEarlier := slices.ContainsFunc(ends, func(e *sample) bool {
		return e.acked <= v.loggedAt(m) && e.time < m.time-interval.Milliseconds()
	})
	wasInLostBuffer := func(e *sample) bool {
		return e.status == 202 && v.happened(eventBufferLost, e.acked, e.acked+2*interval)
	}
	wasForgotten := v.loggedAt(m)-v.loggedAt(old) > 15*time.Minute
	switch {
	case !v.group.getsFills() && (old.from != m.from || !v.isOfCurrent(ends[0])):
		return noFills
	case slices.ContainsFunc(ends, wasInLostBuffer):
		return lostBuffer
	case old.from != m.from && !isEndedEarlier, wasForgotten:
		return oldVersion
	case v.isMajorityWrong(at, momentOf(old.time)):
		return wrongMajority
	case v.isMisordered(t, at):
		return clockSkew
	}
	return v.excuseForLateScrape(old, m)
}

// excuseForLateScrape is for a standby's good scrape between two samples, of which only a part came in time.
func (v *view) excuseForLateScrape(old, m *sample) excuse {
	for _, s := range v.group.servers {
		for _, sc := range s.scrapes[m.series.target] {
			if s == m.from || m.scrape == nil || !sc.isGood || sc.began <= momentOf(old.time) || sc.began >= momentOf(m.time) {
				continue
			}
			if why := firstOf(v.excuseForPart(sc), excuseIf(v.isLate(sc, m.scrape), lateStandby)); why != noExcuse {
				return why
			}
		}
	}
	return noExcuse
}

// excuseForOpenSeries is for a stale marker of the current source that is stored late, or not at all.
func (v *view) excuseForOpenSeries(marker *sample) excuse {
	return excuseIf(v.isMajorityWrong(momentOf(marker.time)), wrongMajority)
}

// excuseForRuleResult is for a standby's result that contradicts the samples.
func (v *view) excuseForRuleResult(m *sample) excuse {
	// The rules of a new source count from the last sample of the one that it replaces.
	isBackfilled := slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		return s.To == m.from.name && s.Boundary < m.time && m.time <= s.At+v.group.skew().Milliseconds()
	})
	// Those of the old source go on for its last evaluations.
	before := between(m.series.samples, m.time-2*ruleInterval.Milliseconds()-1, m.time)
	wasCurrent := slices.ContainsFunc(before, func(o *sample) bool { return o.from == m.from && v.isStored(o) && o.status == 204 })
	return firstOf(
		excuseIf(isBackfilled || wasCurrent, newRules),
		excuseIf(v.isMajorityWrong(momentOf(m.time)), wrongMajority))
}

// excuseForFalseDown is for `up` = 0 between two good scrapes of another server.
func (v *view) excuseForFalseDown(m *sample, other *server, before, after *scrape) excuse {
	at := momentOf(m.time)
	// By its own clock, the other server scraped well before and after. By the true time it may not have.
	isShiftedPast := areApart(m.from, other) && (before.began > m.scrape.began || after.began < m.scrape.began)
	return firstOf(
		excuseIf(v.hasNoRoom(m, before, after), noRoom),
		v.excuseForUnfilled(m),
		excuseIf(!v.group.getsFills(), noFills),
		excuseIf(v.isUnopposedFirstScrape(m, other, before), firstFailure),
		v.excuseForPart(before),
		v.excuseForPart(after),
		excuseIf(v.isLate(before, m.scrape) || v.isLateForNext(after, m), lateStandby),
		excuseIf(v.isMajorityWrong(at, v.loggedAt(m)), wrongMajority),
		excuseIf(isShiftedPast || v.isMisordered(m.series.target, at), clockSkew))
}

// isUnopposedFirstScrape says whether m is of its server's first scrape of a target, and the other server's earlier
// scrape is no evidence against it. Either nothing of that server had arrived for the target, or the scrape followed
// one of another target at the same address so closely that the two may be one target under two label sets.
func (v *view) isUnopposedFirstScrape(m *sample, other *server, before *scrape) bool {
	t := m.scrape.target
	if m.from.scrapes[t][0] != m.scrape || other.scrapes[t][0] != before {
		return false
	}
	if first, _, _ := before.acked(); first > m.sent {
		return true
	}
	isJustBefore := func(sc *scrape) bool { return sc.isGood && before.began-sc.began <= sc.target.interval*3/2 }
	return slices.ContainsFunc(v.group.targets, func(old *target) bool {
		isReplaced := old.instance == t.instance && old.deleted > 0 && old.deleted <= t.born
		return isReplaced && slices.ContainsFunc(m.from.scrapes[old], isJustBefore)
	})
}

// hasNoRoom says whether a single failure lies between two good scrapes of its own server, and no other scrape fits there.
// Nothing can replace it then.
func (v *view) hasNoRoom(m *sample, others ...*scrape) bool {
	list := v.stored[m.series]
	i := slices.Index(list, m)
	if i < 1 || i+1 == len(list) {
		return false
	}
	last, next := list[i-1], list[i+1]
	isSingle := last.isGood() && next.isGood() && last.from == m.from && next.from == m.from
	fits := func(sc *scrape) bool { return sc.fitsBetween(last.scrape, next.scrape, m.series.target.interval) }
	return isSingle && !slices.ContainsFunc(others, fits)
}

// excuseForDouble is for a sample that is stored between two consecutive ones of another server.
func (v *view) excuseForDouble(m *sample) excuse {
	// If a switchover falls between two shards of a scrape, the rest must follow the part that is already stored.
	isStoredPart := func(o *sample) bool { return v.isOfCurrent(o) && v.isStored(o) }
	return firstOf(
		excuseIf(slices.ContainsFunc(m.scrape.samples, isStoredPart), splitScrape),
		excuseIf(v.isMajorityWrong(momentOf(m.time), v.loggedAt(m)), wrongMajority))
}

// excuseForCovered is for counters that call so many more of a standby's samples covered than the log confirms.
func (v *view) excuseForCovered(inHoles []*sample, surplus uint64) excuse {
	var explained uint64
	for _, m := range inHoles {
		if m.series.kind == ownTime && m.series.target.tracksStaleness && v.isInNoHole(m, 2) {
			explained++
		}
	}
	return excuseIf(explained >= surplus, slowExporter)
}

// Excuses for targets that share their `up`.

// excuseForKeptSource is for a source that is still current at a moment, although it lacks a target. A good scrape of
// any target with the same `up` keeps it current, for as long as the slowest of them would.
func (v *view) excuseForKeptSource(current *server, lacked *target, at time.Duration) excuse {
	if lacked.sharedUp == nil {
		return noExcuse
	}
	isRecent := func(sc *scrape) bool {
		return sc.isGood && sc.began <= at && at-sc.began <= v.patienceFor(lacked.sharedUp)
	}
	hasRecentScrape := func(t *target) bool {
		return t.sharedUp == lacked.sharedUp && slices.ContainsFunc(current.scrapes[t], isRecent)
	}
	return excuseIf(slices.ContainsFunc(v.group.targets, hasRecentScrape), sharedUp)
}

// excuseForUnfilled is for a hole or a false `up` = 0 at the time of a sample. The excuse ends when a switchover is due.
func (v *view) excuseForUnfilled(m *sample) excuse {
	current := v.currentAt(m.scrape.began)
	if current == nil {
		return noExcuse
	}
	return v.excuseForKeptSource(current, m.series.target, m.scrape.began)
}

// Excuses for holes.

// excuseForHole is for a standby's sample that fits between two stored ones.
func (v *view) excuseForHole(last, m, next *sample) excuse {
	t, at := m.series.target, momentOf(m.time)
	if why := firstOf(v.excuseForUnfilled(m), v.excuseForPart(m.scrape)); why != noExcuse {
		return why
	}
	// A series that has ended does not begin again with a stand-in for a part of a scrape.
	if why := v.excuseForParts(t, at-t.interval/2, at+t.interval/2); why != noExcuse && v.visibleAt(m.series, m.time) == nil {
		return why
	}
	// A new leader whose clock is wrong does not know how long the outage was, and believes no sample far behind it.
	isNewAndWrong := v.happened(eventNodeClock, next.offered, next.offered) &&
		v.happened(eventBufferLost, next.offered-time.Minute, next.offered)
	// The timestamps of a clock that differs leave no room for a scrape that fits by the true time.
	room := (t.interval/2 + 2*guard).Milliseconds()
	isNearLast := areApart(m.from, last.from) && m.time-last.time < room
	isNearNext := areApart(m.from, next.from) && next.time-m.time < room
	switch {
	case v.isMajorityWrong(at) || isNewAndWrong:
		return wrongMajority
	case isHoleAtReset(last, m, next):
		return unclearReset
	case v.isForgotten(last, m, next):
		return oldVersion
	case isNearLast || isNearNext || v.isMisordered(t, at):
		return clockSkew
	case v.isOnlyScrapeAtGapEdge(last, m, next):
		return gapEdge
	case v.isAwaited(last, m, next):
		return noExcuse
	case !v.group.getsFills():
		return noFills
	}
	failures := between(v.storedUp(t), m.time, next.time)
	isAfterFailure := len(failures) > 0 && v.isLate(m.scrape, failures[0].scrape)
	return excuseIf(isAfterFailure || v.isLate(m.scrape, next.scrape), lateStandby)
}

// isOnlyScrapeAtGapEdge reports whether m is the only scrape of its server that is missing between two stored samples,
// at the start or the end of a gap for which late batches were written. If m is next to one of the two samples, the
// scrapes that its server has never delivered do not count.
func (v *view) isOnlyScrapeAtGapEdge(last, m, next *sample) bool {
	interval := m.series.target.interval
	isAtEdge := min(m.time-last.time, next.time-m.time) <= (interval * 3 / 2).Milliseconds()
	isAlsoMissing := func(o *sample) bool {
		counts := o != m && o.from == m.from && o.isGood() && (o.acked > 0 || !isAtEdge)
		return counts && o.scrape.fitsBetween(last.scrape, next.scrape, interval)
	}
	if slices.ContainsFunc(between(m.series.samples, last.time, next.time), isAlsoMissing) {
		return false
	}
	isInHole := func(edge int64) bool { return last.time <= edge && edge <= next.time }
	return slices.ContainsFunc(v.gaps, func(gap fsm.GapRecord) bool {
		isOfGroup := gap.Group != nil && *gap.Group == v.group.id
		return isOfGroup && gap.Taken > 0 && (isInHole(gap.From) || isInHole(gap.To))
	})
}

// isAwaited says whether the current source has to wait for a standby's sample: the whole group has a gap there, and
// the standby has offered the sample soon after the current source resumed.
func (v *view) isAwaited(last, m, next *sample) bool {
	silence := (3*max(v.group.targets[0].interval, failoverTimeout) + v.group.skew()).Milliseconds()
	if !v.isGroupSilent(m.time-silence/2, m.time+silence/2) {
		return false
	}
	isWithinRequest := next.offered-last.offered < time.Second // only the start of a request shows a gap
	if isWithinRequest || m.offered > v.resumedAt(m, next)+10*time.Second {
		return false
	}
	// A source that takes over waits for nobody.
	return !slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		return s.To != m.from.name && momentOf(s.At) > last.acked && momentOf(s.At) <= v.loggedAt(next)
	})
}

// resumedAt returns when the server of a sample first offered anything that is newer than another one.
func (v *view) resumedAt(after, next *sample) time.Duration {
	first := next.offered
	for _, s := range v.all {
		for _, m := range between(s.samples, after.time, next.time) {
			if m.from == next.from && m.offered > 0 && m.status == 204 {
				first = min(first, m.offered)
			}
		}
	}
	return first
}

// isForgotten says whether a switchover came after 15 minutes of silence. Its backfill begins at the group's newest sample.
func (v *view) isForgotten(last, m, next *sample) bool {
	return slices.ContainsFunc(v.switchovers[v.group.id], func(s fsm.PastSwitchover) bool {
		at := momentOf(s.At)
		return at > last.acked+15*time.Minute && at <= v.loggedAt(next) && m.time <= s.Boundary+guard.Milliseconds()
	})
}

// isSmallFall says whether a reset has left a counter more than half of its value.
func isSmallFall(from, to *sample) bool {
	return from.series.kind.isCounter() && to.value < from.value && to.value >= from.value/2 &&
		from.series.target.wasReset(readAt(from), readAt(to))
}

// wasResetTwice says whether two resets of a target were at most so far apart, the second one between two moments.
func (t *target) wasResetTwice(within, from, to time.Duration) bool {
	for i := 1; i < len(t.resets); i++ {
		if at := t.resets[i]; at-t.resets[i-1] <= within && at >= from && at <= to {
			return true
		}
	}
	return false
}

func isHoleAtReset(last, m, next *sample) bool {
	t, at := m.series.target, momentOf(m.time)
	if t.wasResetTwice(t.interval*3/2, at-5*time.Minute, at) {
		return true
	}
	return m.series.kind.isCounter() && slices.ContainsFunc(between(m.series.samples, last.time, next.time), func(o *sample) bool {
		return isSmallFall(last, o) || isSmallFall(o, next) || o.value < last.value && next.value < o.value
	})
}

// excuseForFill is for a standby's sample in a healthy group. Servers start, and learn of a pod's beginning and end, at
// different moments. So a standby may be alone before the current source's first good scrape, or after its last one.
func excuseForFill(m *sample, current *server) excuse {
	if m.scrape == nil || m.series.target.isFederated {
		return noExcuse
	}
	scrapes := current.scrapes[m.series.target]
	hasEarlier := slices.ContainsFunc(scrapes, func(sc *scrape) bool { return sc.isGood && sc.time <= m.scrape.time })
	hasLater := slices.ContainsFunc(scrapes, func(sc *scrape) bool { return sc.isGood && sc.time >= m.scrape.time })
	return excuseIf(!hasEarlier || !hasLater, aloneAtEdge)
}

// What stands for a sample of the current source.

// excuseForMissing is for a sample of the current source that is not stored. It is not lost only if its interval is
// stored from another server, or if the storage refuses it whoever sends it.
func (v *view) excuseForMissing(m *sample) excuse {
	isRefused := v.loggedAt(m) <= v.now() && !v.direct.has(m.series.key, point{m.time, m.value})
	if isRefused && v.isOwnClockWrong(m.acked) {
		return refusedAnyway // it is in one request with samples of a wrong clock
	}
	return excuseIf(m.isGood() && v.hasStandIn(m), standIn)
}

// hasStandIn says whether another server's sample is stored within an interval of one. Two servers may see different
// versions of a series, or results of a rule, at nearly the same time. So for those any series of the target counts.
func (v *view) hasStandIn(m *sample) bool {
	interval := m.series.evaluationInterval()
	if m.scrape != nil {
		interval = m.series.target.interval
	}
	within := (interval + 2*guard + v.group.skew()).Milliseconds()
	mayDiffer := m.series.kind >= info && m.series.kind != up
	return slices.ContainsFunc(v.all, func(s *series) bool {
		isComparable := s == m.series || mayDiffer && (s.target == m.series.target || m.scrape == nil && s.kind == alert)
		isOfOther := func(o *sample) bool { return o.from != m.from }
		return isComparable && slices.ContainsFunc(between(v.stored[s], m.time-within, m.time+within), isOfOther)
	})
}

// Excuses for switchovers and delivery.

// excuseForPartial is for a source that is replaced although it lacks no target. To a clock that differs, one missed
// scrape can look like two.
func (v *view) excuseForPartial(at time.Duration) excuse {
	return firstOf(
		excuseIf(v.isOwnClockWrong(at), clockWasAhead),
		excuseIf(v.group.skew() > guard && at > v.healthyUntil(), clockSkew))
}

// excuseForLag is for a series of which the storage lacks all since due, when the servers stop.
func (v *view) excuseForLag(newest *sample, due int64, isLogged bool) excuse {
	wasOffered := func(m *sample) bool { return m.isGood() && m.offered > 0 && m.offered < v.end-v.deadline }
	switch {
	case isLogged && v.group.isStuck:
		return storageFails
	case !slices.ContainsFunc(between(newest.series.samples, due-1, newest.time), wasOffered):
		return justResumed // nothing has had the time to arrive
	case !isLogged && v.isOwnTargetOneRoundLate(newest, due):
		return ownTarget
	case isLogged && v.waitsForFailingGroup():
		return failingGroup
	case isLogged:
		return excuseIf(v.isSearchSlow(), slowSearch)
	case newest.series.kind != alert && !v.group.getsFills() && v.lasting == lastsLack:
		return noFills
	case newest.series.kind != alert && v.group.getsFills():
		return excuseIf(newest.from.isTiny && v.group.skew() > guard, clockSkew) // a tiny source's own target is a fill
	}
	return excuseIf(v.isHeldBackByOwnDatabase(newest), clockWasAhead)
}

// isOwnTargetOneRoundLate says whether a series is of a standby that scrapes itself, and the storage has it up to one
// interval before due. Such a sample is a fill, and waits until the current source's samples have passed its round.
func (v *view) isOwnTargetOneRoundLate(newest *sample, due int64) bool {
	t := newest.series.target
	if t == nil || t.job != selfJob || newest.from == v.currentAt(newest.made) {
		return false
	}
	return slices.ContainsFunc(v.atEnd[newest.series.key], func(p point) bool { return p.time >= due-t.interval.Milliseconds() })
}

// isHeldBackByOwnDatabase says whether the current source has no sample of a series, because its own database refuses the
// series until its clock has reached a time that was ahead. Alerts are never filled.
func (v *view) isHeldBackByOwnDatabase(newest *sample) bool {
	tenures := v.tenures()
	if len(tenures) == 0 {
		return false
	}
	last := tenures[len(tenures)-1]
	isFit := func(s *server) bool {
		wasAhead := slices.ContainsFunc(v.story, func(e event) bool { return e.kind == eventClocks && e.server == s })
		return !s.isTiny && (s.isAgent || !wasAhead)
	}
	if last.server.isTiny && !slices.ContainsFunc(v.group.servers, isFit) {
		return true // the others are as small for now
	}
	// Without fills, no source is replaced for a few series.
	isKept := last.reason == fsm.ReasonPromote || !v.group.getsFills()
	return isKept && slices.ContainsFunc(newest.series.samples, func(m *sample) bool {
		return m.from == last.server && momentOf(m.time) > v.end && m.made < last.from
	})
}

// waitsForFailingGroup says whether a group that the storage fails for holds up this one: their tenant had a cursor of
// its own already, or it is the only tenant and the failing group's oldest waiting sample is 15 minutes older.
func (v *view) waitsForFailingGroup() bool {
	if v.lasting != lastsGroup {
		return false
	}
	_, hasCursor := v.countersAtEnd.Tenants[fsm.TenantLane(v.group.id.Tenant)]
	if hasCursor && v.happened(eventHeadDown, v.calm-time.Minute, v.end) {
		return true
	}
	if slices.ContainsFunc(v.groups, func(g *group) bool { return g.id.Tenant != v.group.id.Tenant }) {
		return false
	}
	stuck := v.groups[slices.IndexFunc(v.groups, func(g *group) bool { return g.isStuck })]
	return v.oldestWaiting(stuck) < v.oldestWaiting(v.group)-15*time.Minute
}

// oldestWaiting returns the time of a group's oldest sample that the storage lacked when the servers stopped.
func (o *outcome) oldestWaiting(g *group) time.Duration {
	oldest := o.end
	for key := range g.series {
		for _, p := range o.direct[key] {
			if momentOf(p.time) > 0 && !o.atEnd.has(key, p) {
				oldest = min(oldest, momentOf(p.time))
			}
		}
	}
	return oldest
}

// isSearchSlow says whether a slow storage has had to refuse minutes of samples with a wrong clock.
func (o *outcome) isSearchSlow() bool {
	return o.lasting == lastsSlowStorage && slices.ContainsFunc(o.story, func(e event) bool {
		return e.kind == eventClocks && e.group != nil && e.until-e.at > time.Minute
	})
}

// excuseForUndelivered is for samples of so many series that the log has, and the storage never gets.
func (o *outcome) excuseForUndelivered(g *group, lacking int) excuse {
	// The nodes and a server of any group were ahead together, so that sample_age_limit has dropped samples.
	isAgeWrong := o.counters.Dropped[fsm.DroppedTooOld] > 0 && slices.ContainsFunc(o.story, func(node event) bool {
		return node.kind == eventNodeClock && slices.ContainsFunc(o.story, func(e event) bool {
			return e.kind == eventClocks && e.group != nil && e.at <= node.until && e.until+time.Minute >= node.at
		})
	})
	// The storage refuses minutes of a late group's samples after a wrong clock, in words that highlander does not know.
	isProbed := o.storage.OwnWords && g.late > 0 && o.hadWrongClock(g) && lacking == 1 && o.counters.DeadLetter > 0
	return firstOf(excuseIf(o.ageLimit > 0 && isAgeWrong, wrongMajority), excuseIf(isProbed, probedSeries))
}

// excuseForUnendedForm is for a stale marker of custom buckets that ends no classic series. The marker has no bounds, and
// a delivery that has begun since the last converted value was accepted does not know them. Or the marker ends
// only the classic series, after a source with remote write 1.0 has sent the histogram in its native form.
func (o *outcome) excuseForUnendedForm(d delivery) excuse {
	converted := o.lastConverted(d)
	hasNewLeader := o.deliveryBegan > converted
	mixesProtocols := slices.ContainsFunc(d.group.servers, func(s *server) bool {
		return s.protocol != d.group.servers[0].protocol
	})
	hasBeenNative := slices.ContainsFunc(d.places, func(to place) bool {
		native := o.accounts.stored[address{to, d.series.key}]
		return isOpenAt(native, d.logged.time) && (mixesProtocols && d.group.getsFills() || len(o.switchovers[d.group.id]) > 1)
	})
	isChanged := d.id != 0 && o.versions[d.last].began > converted
	return excuseIf(converted > 0 && (hasNewLeader || hasBeenNative || isChanged), unendedForm)
}

// isPassedByOtherForm reports whether the log has a newer sample of a histogram's other form before a sample, so that a
// series gets the two out of order. That does not hold for a converted sample that the classic series already has. It
// needs a fill or a switchover, and a storage without a window.
func (o *outcome) isPassedByOtherForm(d delivery) bool {
	mixesSources := len(d.group.servers) > 1 && d.group.getsFills() || len(o.switchovers[d.group.id]) > 1
	if !mixesSources || !slices.ContainsFunc(d.places, func(to place) bool { return o.remoteAt(to).Window == 0 }) {
		return false
	}
	hasEarlier := func(key string, matches func(ms int64) bool) bool {
		return slices.ContainsFunc(o.logged[key], func(p loggedPoint) bool { return p.index < d.logged.index && matches(p.time) })
	}
	isNewer := func(ms int64) bool { return ms > d.logged.time }
	isSame := func(ms int64) bool { return ms == d.logged.time }
	for _, custom := range d.group.series {
		for _, part := range custom.parts() {
			classic := part.keyFor(custom.labels)
			if d.series.key == classic && hasEarlier(custom.key, isNewer) {
				return true
			}
			if d.series == custom && hasEarlier(classic, isNewer) && !hasEarlier(classic, isSame) {
				return true
			}
		}
	}
	return false
}

// lastConverted returns when the log accepted the last value before a stale marker that has arrived as classic series.
func (o *outcome) lastConverted(d delivery) (at time.Duration) {
	key := classicParts[0].keyFor(d.series.labels)
	for _, p := range o.logged[d.series.key] {
		isThere := func(to place) bool { return hasPoint(o.accounts.stored[address{to, key}], p.point) }
		if p.index < d.logged.index && !value.IsStaleNaN(p.value) && slices.ContainsFunc(d.places, isThere) {
			at = p.at
		}
	}
	return at
}

// dueAtStorage returns the samples of a series that delivery must not lose. With the excuse noWindow, those of late
// batches are not due: the batches are held for a replay, although the storage would accept a series that has ended.
func (o *outcome) dueAtStorage(g *group, key string) []point {
	if !o.hasRefusedLateBatches(g) {
		return o.direct[key]
	}
	return slices.DeleteFunc(slices.Clone(o.direct[key]), func(p point) bool {
		return !slices.ContainsFunc(o.logged[key], func(l loggedPoint) bool { return l.time == p.time && !l.isLate })
	})
}

// findRefusedBatches returns when the log accepted the batches that this storage would refuse from their source too.
func (o *outcome) findRefusedBatches(g *group) map[time.Duration]bool {
	batches := map[time.Duration]bool{}
	if !o.hadWrongClock(g) {
		return batches
	}
	for key, s := range g.series {
		for _, p := range o.direct[key] {
			if !o.stored.has(key, p) && o.isOvertaken(s, p) {
				batches[o.acceptedAt(key, p)] = true
			}
		}
	}
	return batches
}

// isSecondMarker reports whether a sample that a storage without a window lacks is a stale marker, and another
// standby's marker has ended the series instead, before any further value.
func (o *outcome) isSecondMarker(g *group, key string, p point) bool {
	if len(g.servers) < 3 || o.storage.Window > 0 || !value.IsStaleNaN(p.value) {
		return false
	}
	next := slices.IndexFunc(o.stored[key], func(q point) bool { return q.time > p.time })
	return next >= 0 && value.IsStaleNaN(o.stored[key][next].value)
}

// isOvertaken says whether the storage has a newer sample than the direct one, which refused it together with the samples
// of a wrong clock. That one has a timestamp of its own, or was accepted first.
func (o *outcome) isOvertaken(s *series, p point) bool {
	hasOwnTime := s.kind == ownTime || s.target != nil && s.target.isFederated
	position := func(at int64) int {
		return slices.IndexFunc(o.logged[s.key], func(l loggedPoint) bool { return l.time == at })
	}
	return slices.ContainsFunc(o.stored[s.key], func(q point) bool {
		return q.time > p.time && (hasOwnTime && !o.direct.has(s.key, q) || position(q.time) < position(p.time))
	})
}

// isDisorderOfWrongNode says whether a sample is older than the one before it, which a leader with a wrong clock did not
// believe. Within one request, Prometheus drops it with a 2xx.
func (o *outcome) isDisorderOfWrongNode(last, p loggedPoint) bool {
	return p.time < last.time && slices.ContainsFunc(o.story, func(e event) bool {
		return e.kind == eventNodeClock && e.at <= last.at && e.until >= last.at
	})
}
