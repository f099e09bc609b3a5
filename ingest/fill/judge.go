package fill

import "github.com/highlander-io/highlander/ingest/holes"

// This file has the rules for scrapes. Each scrape gets one verdict, based on the times and durations of the scrapes
// around it. So all its series get the same verdict, in whatever order their shards arrive.

// judgeBefore gives a verdict to each scrape of a target before a time. It goes from the oldest to the newest, because
// each verdict depends on the earlier ones.
func (t *Table) judgeBefore(g *target, limit int64) {
	for i := 0; i < len(g.scrapes) && g.scrapes[i].time < limit; i++ {
		sc := &g.scrapes[i]
		if sc.verdict != open || !sc.has(isReal) { // it is judged already, or may not be a scrape at all
			continue
		}
		isNeeded := t.judgeScrape(g, sc)
		if isNeeded {
			t.take(g, sc, sc.source != t.current)
		} else {
			sc.verdict = skipped
		}
		if sc.has(hasPostponed) { // its postponed samples have waited for this verdict
			t.own.hasEvidence = true
		}
	}
}

// judgeScrape reports whether the log needs a scrape.
func (t *Table) judgeScrape(g *target, sc *scrape) (isNeeded bool) {
	if sc.source == t.current {
		if sc.state == good { // it is needed, unless it came so late that another source's scrape has replaced it
			return !t.isSuperseded(g, sc)
		}
		return t.isFailureTrue(g, sc) // a failure is needed if the target was really down
	}
	logged := g.after(sc.time, isInLog)
	if logged == nil { // the log ends before this standby's scrape, so it may fill a hole
		return t.judgeStandby(g, sc)
	}
	if logged == sc { // an earlier table has written a part of its markers, and the rest follows if it still can
		return g.after(sc.time+1, isInLog) == nil
	}
	return false // the log has a later scrape, so this one would be out of order
}

// judgeStandby reports whether the log needs a standby's scrape. It also sets the scrape's flags that the rules for its
// series need. A good scrape is needed if it is the best one to close a hole, and a failed one if the log would
// otherwise miss the outage.
func (t *Table) judgeStandby(g *target, sc *scrape) (isNeeded bool) {
	if t.isAddressOfCurrent(sc.source) { // it is the current source's own scrape, whose samples need no verdict
		return false
	}
	if sc.state == unknown { // only reports or markers have come, so it may have succeeded or failed
		return false
	}
	relation := t.relationOf(g, sc.source, sc.time)
	if relation == renamed { // storing it too would double every sum
		sc.flags |= isRenamed
		g.renamedAt = max(g.renamedAt, sc.time)
		return false
	}
	if sc.state == good {
		if g.bucketsDiffer(sc.time) {
			sc.flags |= lacksBuckets // the shared buckets would be inconsistent with the others
		}
		if g.sharesUp() { // the scrapes of several endpoints show no holes
			return t.fillsAllEndpoints(g, sc)
		}
		return t.closesHole(g, sc) && !t.hasBetterFill(g, sc)
	}
	// A standby that has missed a reload still scrapes a machine that was switched off on purpose. Its `up` = 0 would fire
	// an alert. So the failure of a target that may have been removed only ends the series of earlier fills.
	if relation == extra && t.isReplica(sc.source) && !g.belongsToStandbys(sc, t.current) {
		sc.flags |= isExtraFailure
		if !g.followsGoodScrapeOfItsSource(sc) { // there are no such fills
			return false
		}
	}
	return g.needsFailureOfStandby(sc, t.current)
}

// belongsToStandbys reports whether only standbys are meant to scrape a target, so that a standby's failed scrape sc is
// a real outage. Agents that share out their targets have such targets, and so has a server that scrapes its own
// machine.
func (g *target) belongsToStandbys(sc *scrape, current sourceID) bool {
	last := g.before(sc.time, isTaken)
	switch {
	case last == nil: // it was never reached, and cannot be told from a pod that was deleted long ago
		return false
	case last.source == current, g.presenceOf(current).hasRemoved: // the current source had it, and has given it up
		return false
	}
	// A new leader may not find the current source's marker in the log, but only the one that has ended the fills. The
	// standby then seems to have discovered the target again after its last fill.
	haveFillsEnded := g.presenceOf(last.source).first > last.time
	return !haveFillsEnded
}

// take gives a scrape the verdict that its samples go into the log. asFill marks it as a fill. For a source other than
// the current one, it also advances g.othersTakenUpTo, the time of the newest such scrape.
func (t *Table) take(g *target, sc *scrape, asFill bool) {
	sc.verdict = taken
	if asFill {
		sc.flags |= isFill
	}
	if sc.source != t.current {
		g.othersTakenUpTo = max(g.othersTakenUpTo, sc.time)
	}
}

// judgeCurrent gives a verdict to a scrape of the current source, if the evidence for one has come.
func (t *Table) judgeCurrent(g *target, sc *scrape) {
	if sc.verdict != open {
		return
	}
	if sc.state == unknown { // the shard that shows whether it succeeded has not come
		return
	}
	result := uncontradicted
	if sc.state == failed {
		result = t.crossCheck(g, sc)
	}
	switch result {
	case uncontradicted: // it is good, or the target was really down. Any hole before it must be filled first
		t.judgeBefore(g, sc.time+1)
	case contradicted:
		// Only the current source could not reach the target. The standbys' scrapes before it stay open, because they
		// may need more time to become whole.
		sc.verdict = skipped
	case undecided: // a standby's next scrape may still contradict the failure
	}
}

// distanceBefore returns the least distance from a fill to the next sample of the current source, in milliseconds. It
// is 0.4 intervals, and always more than the clock skew guard, so that the two were read in the order of their
// timestamps.
func (t *Table) distanceBefore(interval int64) int64 {
	return max(holes.DistanceToNext(interval), t.Guard.Milliseconds()+1)
}

// coveredUntil returns the time up to which a taken scrape replaces the scrapes of other sources. That is its end plus
// the guard: a slow scrape may have read its values at the very end, so a scrape that began in the meantime may have
// lower counters. A fill also covers the minimum distance to the next sample. A failed scrape covers only its own time.
func (t *Table) coveredUntil(g *target, sc *scrape) int64 {
	if sc.state != good {
		return sc.time
	}
	until := sc.time + int64(sc.took) + t.Guard.Milliseconds()
	if sc.has(isFill) && g.step.isConfirmed { // an interval that is guessed too long would cost good samples
		until = max(until, sc.time+t.distanceBefore(g.interval())-1)
	}
	return until
}

// isSuperseded reports whether own, a scrape of the current source, is replaced by a fill or by a scrape from before a
// switchover. That happens if own arrives very late, or if the former source has already delivered that round.
func (t *Table) isSuperseded(g *target, own *scrape) bool {
	if g.othersTakenUpTo < own.time-stepMax { // the usual case: no other source has written the target lately
		return false
	}
	return g.after(own.time-stepMax, func(sc *scrape) bool {
		if sc.source == own.source { // a later scrape of this source may have been filled while it was a standby
			return sc.has(isFill) && sc.time > own.time
		}
		return sc.verdict == taken && t.coveredUntil(g, sc) >= own.time // own is older, or follows too closely
	}) != nil
}

// nextOfCurrent returns the time of the current source's next good scrape, or forever.
func (g *target) nextOfCurrent(at int64, current sourceID) int64 {
	if next := g.after(at, func(sc *scrape) bool { return sc.source == current && sc.state == good }); next != nil {
		return next.time
	}
	return forever
}

// fitsBetween reports whether a standby's scrape lies in a hole, and was read after the scrape before it and before the
// next. last is the good scrape in the log before sc, or nil. next is the time at which the hole ends, or forever.
func (t *Table) fitsBetween(g *target, last, sc *scrape, next int64) bool {
	interval := g.interval()
	guard := t.Guard.Milliseconds()
	switch {
	case next-sc.time < t.distanceBefore(interval): // it would nearly duplicate the next one
		return false
	case next <= sc.readUntil()+guard: // it may have been read after the next one
		return false
	case last == nil:
		// One of two servers is always the first to scrape a new pod. That is not a hole if the other follows within an
		// interval.
		isNew := g.before(sc.time, isTaken) == nil
		return !isNew || next-sc.time > interval+interval/10
	case sc.source != last.source && sc.time <= last.readUntil()+guard: // it may have been read before the last one
		return false
	}
	// A scrape must be missing between the two, and sc must not just repeat the round of the last one.
	return holes.IsHole(next-last.time, interval) && !holes.IsSameRound(sc.time-last.time, interval)
}

// closesHole reports whether a standby's good scrape is needed, because the current source has missed one, and can be
// trusted.
func (t *Table) closesHole(g *target, sc *scrape) bool {
	last := g.before(sc.time, isTakenAndGood)
	next := g.nextOfCurrent(sc.time, t.current)
	switch {
	case !t.fitsBetween(g, last, sc, next): // there is no hole, or sc is too close to its edges
		return false
	case !g.isWhole(sc): // a shard is missing, so its sums and histograms would be false
		return false
	case t.isDisordered(g, sc.time): // the clocks differ, so its counters would fall
		return false
	case g.step.mayBeOffset() && next != forever:
		// The new target's very short interval may be the offset between two endpoints. The current source does scrape
		// it, and has then missed nothing.
		return false
	case g.awaitsFirstUp(sc, t.current): // the current source may have this round in a late shard
		return false
	case g.mayBeLastScrape(sc, t.current): // the target may be deleted, and the standby has learned that later
		return false
	case g.mayHaveSlowed(sc, t.current): // the current source may have been reloaded with a longer interval
		return false
	}
	return true
}

// mayHaveSlowed reports whether the current source may have switched to a longer scrape interval, and so is not missing
// any scrape.
//
// An operator changes the interval from 15 s to 60 s, and the current source is reloaded first. Its first long interval
// looks like a hole. After that, its next scrape is expected just as late, and the standby's scrapes before then are
// not filled.
func (g *target) mayHaveSlowed(sc *scrape, current sourceID) bool {
	own := g.presenceOf(current)
	if !own.isUp() || !holes.IsHole(own.lastDistance, g.interval()) { // it is failing, or keeps the usual interval
		return false
	}
	return own.lastGood < sc.time && sc.time < own.lastGood+own.lastDistance
}

// mayBeLastScrape reports whether a standby's good scrape may be the last one of a target that is gone.
//
// Each server learns independently that a pod is deleted, so one of them scrapes it once more than the other. The
// current source has not missed that scrape, and storing it would revive the pod after its stale markers.
func (g *target) mayBeLastScrape(sc *scrape, current sourceID) bool {
	last := g.before(sc.time, isTakenAndGood)
	if last == nil || last.source != current { // the target is new, or is being filled already
		return false
	}
	if holes.IsHole(sc.time-last.time, g.interval()) { // the target has outlived the current source's last scrape
		return false
	}
	own := g.presenceOf(current)
	switch {
	case own.lastGood > last.time, g.nextOfCurrent(sc.time, current) != forever:
		return false // the current source goes on with the target
	case own.lastFailed >= last.time && !own.hasRemoved:
		return false // it still has the target, and fails to reach it
	}
	return g.presenceOf(sc.source).lastGood <= sc.time // a later good scrape would show that the target still exists
}

// awaitsNextScrape reports whether sc is a standby's newest scrape of a target, is good, and may be the last one of a
// target that is gone. Its verdict should then wait, because only the standby's next scrape can show whether the target
// still exists.
func (g *target) awaitsNextScrape(sc *scrape, current sourceID) bool {
	return sc.state == good && g.presenceOf(sc.source).newest() <= sc.time && g.mayBeLastScrape(sc, current)
}

// hasBetterFill chooses among several standbys. It reports whether a later scrape is nearer to the time at which the
// missing one was due, so that the stored samples stay evenly spaced.
func (t *Table) hasBetterFill(g *target, sc *scrape) bool {
	last := g.before(sc.time, isTakenAndGood)
	if last == nil { // the target is new, so no scrape was due at any time
		return false
	}
	due := last.time + g.interval()
	isBetter := func(other *scrape) bool {
		if other.source == t.current || other.state != good { // only a standby's good scrape can be a fill
			return false
		}
		return other.time-due < due-sc.time && t.closesHole(g, other)
	}
	return g.after(sc.time+1, isBetter) != nil
}

// The rules for failed scrapes ask: was the target down, or could only one server not reach it?

// needsFailureOfStandby reports whether the log needs a standby's failed scrape, with its `up` = 0 and its stale
// markers. If a target goes down while the current source restarts, only the standby can report that.
func (g *target) needsFailureOfStandby(sc *scrape, current sourceID) bool {
	if g.followsGoodScrapeOfItsSource(sc) {
		// This standby has been filling the target. Its series must end here, unless another source continues them.
		return g.mustEndItsFills(sc, current)
	}
	knowsBetter := func(other *scrape) bool {
		if other.source == sc.source {
			return false
		}
		return other.state == good || other.source == current || other.verdict == taken
	}
	if other := g.after(sc.time-g.interval(), knowsBetter); other != nil && other.time <= sc.time+g.interval() {
		return false // within an interval, another source has reached the target, or reports the outage itself
	}
	if last := g.before(sc.time, isTaken); last == nil || last.source == sc.source {
		return true // no other source has written the target, or the log has this outage from this standby already
	}
	// The source that wrote the target is absent. The failure shows an outage only if the standby has just had a whole,
	// good scrape. A standby that can never reach the target would always fail.
	previous := g.before(sc.time, isOf(sc.source))
	return previous != nil && previous.state == good && g.isWhole(previous)
}

// followsGoodScrapeOfItsSource reports whether the log's last scrape before this one is a good one of the same source.
func (g *target) followsGoodScrapeOfItsSource(sc *scrape) bool {
	last := g.before(sc.time, isTaken)
	return last != nil && last.source == sc.source && last.state == good
}

// mustEndItsFills reports whether a standby's failed scrape sc must be stored, after its good scrapes were stored as
// fills. Its stale markers are needed to end the filled series, unless another source takes them over.
func (g *target) mustEndItsFills(sc *scrape, current sourceID) bool {
	interval := g.interval()
	own := g.before(sc.time, isOf(current))
	next := g.after(sc.time, isOf(current))
	hadTheSeries := own != nil && own.state == good
	isBackInTime := next != nil && next.time <= sc.time+interval
	if hadTheSeries && isBackInTime {
		return false // the current source goes on, or has markers of its own
	}
	// If another source reaches the target soon enough to leave no hole, only this standby has failed.
	isGoodOfOther := func(other *scrape) bool { return other.source != sc.source && other.state == good }
	goesOn := g.after(sc.time-interval/2, isGoodOfOther)
	return goesOn == nil || holes.IsHole(goesOn.time-sc.time, interval)
}

// crossCheckResult describes what the standbys show about a failed scrape of the current source.
type crossCheckResult uint8

const (
	uncontradicted crossCheckResult = iota // each standby has failed around that time too, or was not there
	undecided                              // a standby has a good scrape before it, and its next scrape has not arrived
	contradicted                           // a standby has good scrapes before and after it
)

// crossCheck uses the standbys' scrapes to check whether a target was really down when the current source failed to
// scrape it. One standby that contradicts the failure is enough: the result is the strongest of any standby.
func (t *Table) crossCheck(g *target, own *scrape) crossCheckResult {
	switch {
	case own.has(hasMarker): // a part of the failure is in the log, so it is too late to replace it
		return uncontradicted
	case t.isDisordered(g, own.time): // the target gets no fills that could replace the failure
		return uncontradicted
	case g.sharesUp(): // the standby's good scrapes may be another endpoint's
		return uncontradicted
	}
	result := uncontradicted
	for _, p := range g.sources {
		if p.source != own.source {
			result = max(result, t.crossCheckWith(p.source, g, own))
		}
	}
	return result
}

// crossCheckWith returns whether one standby's scrapes contradict the current source's failed scrape own, or may still
// do so. To contradict the failure, the standby needs a good scrape both before and after it. An outage of one interval
// hits each server once, at different moments, so the standby's nearest scrape alone would often hide the outage.
func (t *Table) crossCheckWith(standby sourceID, g *target, own *scrape) crossCheckResult {
	before := g.before(own.time+1, isOf(standby))
	if before == nil || before.state == failed { // the standby did not have the target, or could not reach it either
		return uncontradicted
	}
	if t.relationOf(g, standby, own.time) == renamed { // the current source has ended the old labels on purpose
		return uncontradicted
	}
	after := g.after(own.time+1, isOf(standby))
	if after == nil {
		isSilent := holes.IsHole(own.time-before.time-int64(before.took)-t.Delay.Milliseconds(), g.interval())
		if isSilent { // its next scrape was overdue already, so waiting for it is pointless
			return uncontradicted
		}
		return undecided
	}
	switch {
	case holes.IsHole(after.time-before.time, g.interval()): // the standby was not scraping at that time
		return uncontradicted
	case before.state == unknown, after.state == unknown: // the shard with their result has not come
		return undecided
	case after.state == good:
		return contradicted
	}
	return uncontradicted // the standby's next scrape has failed too
}

// isFailureTrue reports whether to store a failed scrape of the current source that cannot wait any longer. A standby's
// scrape that has not arrived in time does not contradict the failure: without highlander, the failure would be stored
// too.
func (t *Table) isFailureTrue(g *target, own *scrape) bool {
	if own.has(hasMarker) { // a part of it is in the log already
		return true
	}
	if own.state == unknown && !own.has(hasPostponed) { // only its reports have come, so it may be a good one
		return false
	}
	logged := g.before(own.time, isTaken)
	isStillDown := logged != nil && logged.source == own.source && logged.state != good
	// Once fills have gone past the failure, it is too late to begin an outage. One that the log shows may continue.
	if g.othersTakenUpTo >= own.time && !isStillDown {
		return false
	}
	return t.crossCheck(g, own) != contradicted
}
