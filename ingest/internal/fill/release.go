package fill

import (
	"cmp"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// releaseMax is about the largest number of fills that one call of Release returns.
	releaseMax = 20_000
	// RetryTime is how much longer a sample is held if a shard of a source is late. Prometheus repeats a request after 30 s.
	RetryTime = 70 * time.Second
)

// Horizon has sample times up to which the current source has sent all that it has.
type Horizon struct {
	Usual   int64 // but for a shard that must retry
	Retried int64 // RetryTime earlier
}

// Release decides about the held samples for which the current source is overdue. If isDone is false, the caller should
// write the fills and call again. The list is valid until the next call of the table.
func (t *Table) Release(horizon Horizon) (fills []Fill, isDone bool) {
	t.beginFills()
	t.freeOwn()
	t.settlePostponed()
	mayBeDue := func(rq request) bool {
		return rq.holds > 0 && (rq.scraped < horizon.Usual || t.isUnrivalled(rq.source))
	}
	if !slices.ContainsFunc(t.held.requests, mayBeDue) {
		t.sweepAt = len(t.rows) // the usual case, which needs no look at the rows
	}
	for ; t.sweepAt < len(t.rows) && t.held.count > 0; t.sweepAt++ {
		if len(t.fills) >= releaseMax {
			return t.fills, false
		}
		for r := &t.rows[t.sweepAt]; r.held != 0 && t.releaseOldest(r, horizon); {
		}
	}
	t.sweepAt = 0
	return t.fills, true
}

// releaseOldest removes the oldest held sample of a series if it is due, and makes a fill of it if it is needed.
func (t *Table) releaseOldest(r *row, horizon Horizon) (isRemoved bool) {
	g, h := &t.targets.list[r.target], t.held.oldest(r)
	from, interval := t.held.sourceOf(h), g.interval()
	if t.isUnrivalled(from) && !r.has(isOfCurrent) {
		t.releaseUnrivalled(r)
		return true
	}
	if !g.hasScrapes() {
		interval = cmp.Or(t.intervalOf(r), interval)
	}
	// The current source's scrape for a held one begins at most half an interval later, and takes a part of an interval.
	due := horizon.Usual - min(interval, interval/2+presumedStep/2)
	overdue, sc := due-t.held.requests[h.request].scraped, g.find(from, h.time)
	if isDecided := sc != nil && sc.verdict != open && (h.time <= due || t.isOvertakenEnd(g, sc, h)); overdue < 0 && !isDecided { // the shards follow together
		return false
	}
	mayWait := overdue < horizon.Usual-horizon.Retried+interval
	isTooEarlyToTell := mayWait && !t.isReplica(from) && !t.isStranger(from)
	// Without `up` that takes a minute, whatever the interval. A target that only this source has is filled either way.
	if isTooEarlyToTell && (t.HasTargets() || !t.isLooseTargetLacked(r, h)) {
		return false
	}
	if !r.has(isScraped) { // its `up` may have come since
		t.placeByTime(r, moment{h.time, from})
		g = &t.targets.list[r.target]
		sc = g.find(from, h.time)
	}
	if !r.has(isScraped) && sc != nil {
		g.classify(r, from, sc, h.time)
	}
	if !r.has(isScraped) || sc == nil {
		return t.releaseLoose(r, mayWait)
	}
	if sc.verdict == open {
		lacksEvidence := from == t.current && (overdue < interval || sc.state == unknown) ||
			from != t.current && (g.mayBecomeWhole(sc) || t.awaitsFirstUp(g, sc) || t.awaitsNextScrape(g, sc))
		if lacksEvidence && mayWait {
			return false
		}
		t.judgeBefore(g, h.time+1)
	}
	mayWait = mayWait && !t.isGone(r)
	if mayWait && from != t.current && (t.isLate(r, sc) || t.mayProveGauge(r, h, sc)) {
		return false
	}
	isNeeded := t.isNeeded(r, h, nil)
	if !isNeeded && h.kind == wire.StaleMarker && t.judgeEnd(r, h, sc, nil) == endAtLast {
		if mayWait && from == t.current {
			return false
		}
		isNeeded = true
	}
	if isNeeded {
		t.fillOldest(r)
	}
	t.held.removeOldest(r)
	return true
}

// releaseUnrivalled fills the oldest held sample of a series that only one source can have.
func (t *Table) releaseUnrivalled(r *row) {
	g, h := &t.targets.list[r.target], t.held.oldest(r)
	if h.time > r.last {
		if sc := g.find(t.held.sourceOf(h), h.time); sc != nil && sc.has(isReal) {
			t.take(g, sc, true)
		}
		t.fillOldest(r)
	}
	t.held.removeOldest(r)
}

// awaitsFirstUp says whether the current source has sent series of a target around a scrape, but no `up` yet.
func (t *Table) awaitsFirstUp(g *target, sc *scrape) bool {
	return g.presenceOf(t.current).newest() == never && g.newestOwn >= sc.time-g.interval() && g.before(sc.time, isTaken) == nil
}

// isLate says whether the log lacks a sample of a series from another source's scrape around a held one, and has the rest
// of that scrape. One late series is a shard that will retry.
func (t *Table) isLate(r *row, held *scrape) bool {
	g, until := &t.targets.list[r.target], held.time
	switch {
	case held.verdict == taken:
	case held.state == good:
		until += g.interval()
	default: // its markers end only what all later scrapes lack
		until = forever
	}
	from := r.last + 1
	if r.last == never { // a new series may be in the part of a scrape that has not come
		from = held.time - g.interval()
	}
	lacked := g.after(from, func(sc *scrape) bool {
		wouldHave := sc.state == good || r.isLive() && r.lastBy == sc.source // a failed scrape has a marker for it
		return sc.time >= until || sc.source != held.source && wouldHave && t.lacks(r, sc) && (r.last != never || !g.isWhole(sc))
	})
	return lacked != nil && lacked.time < until
}

// releaseLoose is releaseOldest for a loose series. It is filled while the current source lacks its whole target.
// Otherwise its sample waits for the current source's next one.
func (t *Table) releaseLoose(r *row, mayWait bool) (isRemoved bool) {
	h := t.held.oldest(r)
	from := t.held.sourceOf(h)
	endsFills := h.kind == wire.StaleMarker && r.lastBy == from
	switch {
	case (endsFills || from == t.current || t.isLooseTargetLacked(r, h)) && t.mayFollow(r, h):
		t.fillOldest(r)
	case mayWait && r.isLive() && r.lastBy == t.current:
		return false
	}
	t.held.removeOldest(r)
	return true
}

func (t *Table) isLooseTargetLacked(r *row, h *held) bool {
	g, from := &t.targets.list[r.target], t.held.sourceOf(h)
	if t.isStranger(from) && !r.has(isOfCurrent) {
		return t.continuesSeries(r, h)
	}
	if r.has(isRule | isAlert) {
		return false
	}
	if g.hasScrapes() {
		last := g.before(forever, isTakenAndGood)
		return last != nil && last.source == from && t.nextOfCurrent(g, h.time-g.interval()/2) == forever && !r.has(isBucket)
	}
	// Relabelling has dropped the target's `up`, or a label of the target has put its series into another group.
	return g.isNamed && !isSameRound(h.time-g.newestOwn, cmp.Or(t.intervalOf(r), presumedStep)) && t.continuesSeries(r, h)
}

// continuesSeries is the rule for a series that only standbys have, and no scrape decides. It stays with one source for
// as long as that goes on, so two of them are deduplicated and their values are not mixed.
func (t *Table) continuesSeries(r *row, h *held) bool {
	if !r.isLive() || r.lastBy == t.held.sourceOf(h) {
		return true
	}
	goesOn := t.held.contains(r, forever, func(other *held) bool { return t.held.sourceOf(other) == r.lastBy })
	return !goesOn && (!isSameRound(h.time-r.last, t.intervalOf(r)) || h.kind == wire.StaleMarker)
}
