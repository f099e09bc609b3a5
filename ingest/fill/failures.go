package fill

import "github.com/highlander-io/highlander/ingest/holes"

// This file has the rules for failed scrapes: was the target down, or could only one server not reach it?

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
