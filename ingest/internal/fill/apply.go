package fill

import (
	"cmp"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// This file applies the verdicts on scrapes to the held samples of one series.

// applyHeld settles the held samples of a series before a time. next is the current source's next sample, which a admits;
// both may be nil.
func (t *Table) applyHeld(r *row, upTo int64, next *wire.Reading, a *admission) {
	for r.held != 0 && t.held.oldest(r).time < upTo {
		t.settle(r, t.judgeHeld(r, t.held.oldest(r), next), a)
	}
}

// judgeOrder says why a held sample cannot be the next one of its series in the log, or is undecided.
func (t *Table) judgeOrder(r *row, h *held) outcome {
	from := t.held.sourceOf(h)
	switch {
	case h.time <= r.last:
		return drop(logIsAhead)
	case h.kind == wire.StaleMarker && !r.isLive():
		return drop(hasEndedAlready)
	case h.kind == wire.StaleMarker:
	case r.last == never && from != t.current:
		if h.time <= t.unknownUpTo+t.Guard.Milliseconds() {
			return drop(olderThanTable)
		}
	case t.wouldFall(r, from, h.reading()):
		return drop(counterWouldFall)
	}
	return outcome{}
}

// judgeHeld is the rule for a held sample. It never waits.
func (t *Table) judgeHeld(r *row, h *held, next *wire.Reading) outcome {
	g, from := t.targetOf(r), t.held.sourceOf(h)
	switch {
	case t.hasAddresses && t.isAddressOfCurrent(from):
		return either(h.time > r.last, isOfSameServer, logIsAhead)
	case next != nil && from != t.current && h.time > g.newestOfOthers && !holes.IsHole(next.Time-r.last, t.intervalOf(r)):
		return drop(noHole)
	case r.has(isAlert):
		return drop(alertOfStandby)
	}
	if o := cmp.Or(t.judgeByRelation(r, h, next), t.judgeOrder(r, h)); o.isDecided() {
		return o
	}
	switch {
	case r.has(isScraped):
	case next != nil && t.precedesHandover(r, h, *next):
		return write(targetIsLacked)
	default: // the hole of a series with its own times must lie between two samples of the current source
		return either(next != nil && r.lastBy == t.current && t.liesBetween(r, h, *next), betweenNeighbours, notBetweenNeighbours)
	}
	sc := g.find(from, h.time)
	switch {
	case h.kind == wire.StaleMarker:
		return either(t.judgeEnd(r, h, sc, next) == trueEnd, endsSeries, seriesGoesOn)
	case from == t.current:
		return either(t.isPostponedNeeded(r, sc), failureIsTrue, failureIsContradicted)
	case sc == nil:
		return drop(scrapeIsUnknown)
	case t.risksFall(r, h, sc, next):
		return drop(counterWouldFall)
	case sc.verdict == taken:
		isSecondReport := r.has(isReport) && r.lastBy != from && holes.IsSameRound(h.time-r.last, g.interval())
		return either(!isSecondReport, scrapeIsTaken, reportOfFailureStays)
	}
	return either(h.kind == wire.Scraped && sc.state == good && t.replacesLostSample(r, sc, next), replacesLost, scrapeIsSkipped)
}

// isPostponedNeeded says whether a postponed sample of the current source is written after all.
func (t *Table) isPostponedNeeded(r *row, sc *scrape) bool {
	if sc != nil && sc.verdict == open && !t.mayHaveUnseenScrapes(r, sc) { // a later scrape had its verdict first
		t.judgeBefore(t.targetOf(r), sc.time+1)
	}
	return sc == nil || sc.verdict != skipped || sc.state == good
}

// lacks says whether a scrape is taken, and a series has no sample of it: neither in the log nor held.
func (t *Table) lacks(r *row, sc *scrape) bool {
	isOfScrape := func(h *held) bool { return h.time == sc.time && t.held.sourceOf(h) == sc.source }
	return sc.verdict == taken && sc.time > r.last && !t.held.contains(r, sc.time, isOfScrape)
}

// replacesLostSample says whether a series needs a scrape that its target does not: the source that sent the rest of
// that time has lost this series' part, as when it died between two shards. Only a later sample shows that.
func (t *Table) replacesLostSample(r *row, sc *scrape, next *wire.Reading) bool {
	g := t.targetOf(r)
	last := g.find(r.lastBy, r.last)
	lost := g.after(max(r.last+1, sc.time-g.interval()), isTakenAndGood)
	if !r.isLive() || last == nil || lost == nil || lost.has(isFill) || lost.time > sc.time+g.interval() || !t.lacks(r, lost) {
		return false
	}
	until := int64(forever)
	if next != nil {
		until = next.Time
	}
	endsHole := func(sc *scrape) bool { return sc.verdict == taken && (sc.source != t.current || sc.state == failed) }
	if end := g.after(max(sc.time, lost.time)+1, endsHole); end != nil {
		until = min(until, end.time)
	}
	return lost.time < until && until != forever && t.fitsBetween(g, last, sc, until) && !t.isDisordered(g, sc.time)
}

// precedesHandover says whether a standby's sample of a series with its own times is its last before the current source takes the
// target over.
func (t *Table) precedesHandover(r *row, h *held, next wire.Reading) bool {
	from := t.held.sourceOf(h)
	fits := next.Time-h.time >= t.distanceBefore(t.intervalOf(r)) && (!r.has(isCounter) || !isLower(next.Value, h.value))
	return fits && r.isLive() && r.lastBy == from && r.has(isFilled) && !r.has(isRule)
}

// liesBetween is the rule for a series with its own times. Nothing says when its values were read, or from what a rule has made them.
// So a sample is filled only between two of the current source, and only if its value lies between theirs. Buckets are
// never filled, because nothing says whether all of them have come.
func (t *Table) liesBetween(r *row, h *held, next wire.Reading) bool {
	g, step := t.targetOf(r), t.intervalOf(r)
	if h.kind != wire.Scraped || next.Kind != wire.Scraped || !r.isLive() || step == 0 {
		return false
	}
	if r.has(isRule) && r.last < t.since { // another source was current in between, and its results count
		return false
	}
	if g.hasScrapes() && !r.has(isRule) && g.newestOfOthers < r.last { // irregular timestamps are no hole
		return false
	}
	isInHole := holes.IsClearHole(next.Time-r.last, step) && !holes.IsSameRound(h.time-r.last, step) && next.Time-h.time >= t.distanceBefore(step)
	return isInHole && holes.IsPlausible(r.traits(), h.value, r.value, next.Value)
}
