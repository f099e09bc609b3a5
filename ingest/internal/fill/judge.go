package fill

import "github.com/highlander-io/highlander/ingest/holes"

// This file has the rules for scrapes. Each scrape gets one verdict, from the times and durations of the scrapes around
// it. So all its series get the same, in whichever order their shards come.

// judgeBefore gives a verdict to each scrape of a target before a time.
func (t *Table) judgeBefore(g *target, limit int64) {
	for i := 0; i < len(g.scrapes) && g.scrapes[i].time < limit; i++ {
		sc := &g.scrapes[i]
		if sc.verdict != open || !sc.has(isReal) {
			continue
		}
		var isNeeded bool
		switch {
		case sc.source == t.current && sc.state == good:
			isNeeded = !t.isSuperseded(g, sc)
		case sc.source == t.current:
			isNeeded = t.isFailureTrue(g, sc)
		case g.after(sc.time, isInLog) == sc: // an earlier table has written a part of its markers
			isNeeded = g.after(sc.time+1, isInLog) == nil
		case g.after(sc.time, isInLog) != nil:
		default:
			isNeeded = t.judgeStandby(g, sc)
		}
		if sc.verdict = skipped; isNeeded {
			t.take(g, sc, sc.source != t.current)
		}
		t.own.hasEvidence = t.own.hasEvidence || sc.has(hasPostponed)
	}
}

// judgeStandby says whether the log needs a standby's scrape, and marks what its series must know beside that.
func (t *Table) judgeStandby(g *target, sc *scrape) (isNeeded bool) {
	switch relation := t.relationOf(g, sc.source, sc.time); {
	case t.isAddressOfCurrent(sc.source), sc.state == unknown:
		return false
	case relation == renamed:
		sc.flags |= isRenamed
		g.renamedAt = max(g.renamedAt, sc.time)
		return false
	case sc.state == good:
		if g.bucketsDiffer(sc.time) {
			sc.flags |= lacksBuckets // those that both have would not fit the others
		}
		return t.closesHole(g, sc) && !t.hasBetterFill(g, sc)
	case relation == extra && t.isReplica(sc.source): // the target may have been deleted, so this only ends its series
		sc.flags |= isExtraFailure
		last := g.before(sc.time, isTaken)
		return last != nil && last.source == sc.source && last.state == good && t.needsFailureOfStandby(g, sc)
	}
	return t.needsFailureOfStandby(g, sc)
}

func (t *Table) take(g *target, sc *scrape, asFill bool) {
	if sc.verdict = taken; asFill {
		sc.flags |= isFill
	}
	if sc.source != t.current {
		g.newestOfOthers = max(g.newestOfOthers, sc.time)
	}
}

// judgeCurrent gives a verdict to a scrape of the current source, if the evidence for one has come.
func (t *Table) judgeCurrent(g *target, sc *scrape) {
	if sc.verdict != open || sc.state == unknown {
		return
	}
	w := uncontradicted
	if sc.state == failed {
		w = t.crossCheck(g, sc)
	}
	switch w {
	case uncontradicted:
		t.judgeBefore(g, sc.time+1)
	case contradicted: // the standbys' scrapes before it may take their time to come whole
		sc.verdict = skipped
	}
}

// distanceBefore is the least distance from a fill to the next sample of the current source. It is below half an
// interval, so that jitter cannot rule out both of a standby's scrapes in a hole.
func (t *Table) distanceBefore(interval int64) int64 {
	return max(holes.DistanceToNext(interval), t.Guard.Milliseconds()+1)
}

// coveredUntil returns the time up to which a scrape that is taken stands for those of other sources.
func (t *Table) coveredUntil(g *target, sc *scrape) int64 {
	if sc.state != good {
		return sc.time
	}
	floor := sc.time + int64(sc.took) + t.Guard.Milliseconds()
	if sc.has(isFill) && g.step.isConfirmed() { // an interval that is guessed too long would cost good samples
		floor = max(floor, sc.time+t.distanceBefore(g.interval())-1)
	}
	return floor
}

// isSuperseded says whether another scrape stands for one of the current source: a fill, or one from before
// a switchover.
func (t *Table) isSuperseded(g *target, own *scrape) bool {
	if g.newestOfOthers < own.time-stepMax {
		return false
	}
	return g.after(own.time-stepMax, func(sc *scrape) bool {
		if sc.source == own.source {
			return sc.has(isFill) && sc.time > own.time
		}
		return sc.verdict == taken && t.coveredUntil(g, sc) >= own.time
	}) != nil
}

// nextOfCurrent returns the time of the current source's next good scrape, or forever.
func (t *Table) nextOfCurrent(g *target, at int64) int64 {
	if next := g.after(at, func(sc *scrape) bool { return sc.source == t.current && sc.state == good }); next != nil {
		return next.time
	}
	return forever
}

// fitsBetween says whether a standby's scrape lies in a hole, and was read after the scrape before it and before the next.
func (t *Table) fitsBetween(g *target, last, sc *scrape, next int64) bool {
	interval, guard := g.interval(), t.Guard.Milliseconds()
	if next-sc.time < t.distanceBefore(interval) || next <= sc.readUntil()+guard {
		return false
	}
	if last == nil { // the current source would have the target an interval later, if it is new
		return next-sc.time > interval+interval/10 || g.before(sc.time, isTaken) != nil
	}
	isReadLater := sc.source == last.source || sc.time > last.readUntil()+guard
	return isReadLater && holes.IsHole(next-last.time, interval) && !holes.IsSameRound(sc.time-last.time, interval)
}

// closesHole says whether a standby's good scrape is needed and can be trusted.
func (t *Table) closesHole(g *target, sc *scrape) bool {
	last := g.before(sc.time, isTakenAndGood)
	return t.fitsBetween(g, last, sc, t.nextOfCurrent(g, sc.time)) && g.isWhole(sc) && !t.isDisordered(g, sc.time) &&
		!t.awaitsFirstUp(g, sc) && !t.mayBeEnding(g, sc) && !t.mayHaveSlowed(g, sc)
}

// mayHaveSlowed says whether a standby's scrape lies before the current source's next one, if the distance between that
// source's last two is its new interval.
func (t *Table) mayHaveSlowed(g *target, sc *scrape) bool {
	own := g.presenceOf(t.current)
	return own.good > own.failed && holes.IsHole(own.lastDistance, g.interval()) && sc.time > own.good && sc.time < own.good+own.lastDistance
}

// mayBeEnding says whether a standby's good scrape follows the last one of the current source, and may be the standby's
// last too. Servers learn at different moments that a target is gone, which makes no hole.
func (t *Table) mayBeEnding(g *target, sc *scrape) bool {
	last := g.before(sc.time, isTakenAndGood)
	if last == nil || last.source != t.current || holes.IsHole(sc.time-last.time, g.interval()) {
		return false
	}
	own := g.presenceOf(t.current)
	hasStopped := own.good <= last.time && (own.hasLeft || own.failed < last.time)
	return hasStopped && t.nextOfCurrent(g, sc.time) == forever && g.presenceOf(sc.source).good <= sc.time
}

// awaitsNextScrape says whether only the standby's next scrape can tell if its target has ended.
func (t *Table) awaitsNextScrape(g *target, sc *scrape) bool {
	return sc.state == good && g.presenceOf(sc.source).newest() <= sc.time && t.mayBeEnding(g, sc)
}

// hasBetterFill says whether another standby has a later scrape that keeps the rhythm of the target better.
func (t *Table) hasBetterFill(g *target, sc *scrape) bool {
	last := g.before(sc.time, isTakenAndGood)
	if last == nil {
		return false
	}
	due := last.time + g.interval()
	other := g.after(sc.time+1, func(other *scrape) bool {
		return other.source != t.current && other.state == good && other.time-due < due-sc.time && t.closesHole(g, other)
	})
	return other != nil
}

// needsFailureOfStandby says whether the log needs a standby's failed scrape: to end the series that its fills have continued, or
// because no other source scrapes the target. A standby that cannot reach a target at all is no witness.
func (t *Table) needsFailureOfStandby(g *target, sc *scrape) bool {
	interval := g.interval()
	isNear := func(fits func(*scrape) bool) bool {
		other := g.after(sc.time-interval, func(other *scrape) bool { return other.source != sc.source && fits(other) })
		return other != nil && other.time <= sc.time+interval
	}
	last, previous := g.before(sc.time, isTaken), g.before(sc.time, isOf(sc.source))
	if last != nil && last.source == sc.source && last.state == good {
		own, next := g.before(sc.time, isOf(t.current)), g.after(sc.time, isOf(t.current))
		if own != nil && own.state == good && next != nil && next.time <= sc.time+interval {
			return false // the current source goes on, or has markers of its own
		}
		goesOn := g.after(sc.time-interval/2, func(other *scrape) bool { return other.source != sc.source && other.state == good })
		return goesOn == nil || holes.IsHole(goesOn.time-sc.time, interval)
	}
	if isNear(func(other *scrape) bool {
		return other.state == good || other.source == t.current || other.verdict == taken
	}) {
		return false
	}
	return last == nil || last.source == sc.source || previous != nil && previous.state == good && g.isWhole(previous)
}

// crossCheckResult says what the standbys know about a failed scrape of the current source.
type crossCheckResult uint8

const (
	uncontradicted crossCheckResult = iota // each standby has failed around that time too, or was not there
	undecided                              // a standby has scraped well before, and its next scrape has not come
	contradicted                           // a standby has scraped well before and after
)

func (t *Table) crossCheck(g *target, own *scrape) (w crossCheckResult) {
	if own.has(hasMarker) || t.isDisordered(g, own.time) {
		return uncontradicted
	}
	for _, p := range g.sources {
		before := g.before(own.time+1, isOf(p.source))
		if p.source == own.source || before == nil || before.state == failed || t.relationOf(g, p.source, own.time) == renamed {
			continue
		}
		switch after := g.after(own.time+1, isOf(p.source)); {
		case after == nil && holes.IsHole(own.time-before.time-t.Delay.Milliseconds(), g.interval()):
		case after != nil && holes.IsHole(after.time-before.time, g.interval()):
		case after == nil || after.state == unknown || before.state == unknown:
			w = undecided
		case after.state == good:
			return contradicted
		}
	}
	return w
}

// isFailureTrue decides about a failed scrape of the current source, with whatever evidence has come.
func (t *Table) isFailureTrue(g *target, own *scrape) bool {
	if own.has(hasMarker) {
		return true
	}
	logged := g.before(own.time, isTaken)
	isStillDown := logged != nil && logged.source == own.source && logged.state != good
	if own.state == unknown && !own.has(hasPostponed) || g.newestOfOthers >= own.time && !isStillDown {
		return false
	}
	return t.crossCheck(g, own) != contradicted // a witness that has not come in time contradicts nothing
}
