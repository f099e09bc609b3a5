package fill

import "github.com/highlander-io/highlander/fsm/wire"

// This file applies the verdicts on scrapes to the held samples of one series.

func (t *Table) beginFills() {
	t.fills = t.fills[:0]
	clear(t.rounds)
}

func (t *Table) addFill(r *row, request, series uint32, at int64) {
	rq := &t.held.requests[request]
	from := rq.source
	if rq.own != nil {
		from = t.current // the log takes nothing but fills from another source
	}
	t.fills = append(t.fills, Fill{
		Item: rq.item, Own: rq.own, Source: t.source(from).name, Series: int(series), Time: at, Round: t.rounds[r],
	})
	t.rounds[r]++
}

// applyHeld removes the held samples of a series before a time, and makes fills of those that are needed. next is the
// current source's next sample, which a admits; both may be nil.
func (t *Table) applyHeld(r *row, upTo int64, next *wire.Reading, a *admission) {
	if !r.has(isScraped) && r.lastBy != t.current {
		next = nil // the hole of a loose series must begin with a sample of the current source too
	}
	for r.held != 0 && t.held.oldest(r).time < upTo {
		if t.isNeeded(r, t.held.oldest(r), next) {
			if a != nil {
				a.moveEarlierSamples(r)
			}
			t.fillOldest(r)
		}
		t.held.removeOldest(r)
	}
}

func (t *Table) fillOldest(r *row) {
	h := t.held.oldest(r)
	g, from := &t.targets.list[r.target], t.held.sourceOf(h)
	if h.kind == wire.StaleMarker && r.has(isBucket) && g.leavesOpen(r, from) {
		if sc := g.find(from, h.time); sc != nil && sc.state == failed {
			sc.flags |= endsTarget
		}
	}
	t.addFill(r, h.request, h.series, h.time)
	r.noteLogged(g, from, h.reading())
}

// mayFollow says whether a held sample can be the next one of its series in the log.
func (t *Table) mayFollow(r *row, h *held) bool {
	from := t.held.sourceOf(h)
	switch {
	case h.time <= r.last:
		return false
	case h.kind == wire.StaleMarker:
		return r.isLive()
	case r.last == never && from != t.current:
		return h.time > t.unknownUpTo+t.Guard.Milliseconds()
	}
	return !t.wouldFall(r, from, h.reading())
}

// isNeeded is the rule for a held sample.
func (t *Table) isNeeded(r *row, h *held, next *wire.Reading) bool {
	g, from := &t.targets.list[r.target], t.held.sourceOf(h)
	isUsual := next != nil && from != t.current && h.time > g.newestForeign && !isHole(next.Time-r.last, t.intervalOf(r))
	if isUsual || r.has(isAlert) || !t.mayFollow(r, h) {
		return false
	}
	if !r.has(isScraped) {
		return next != nil && t.liesBetween(r, h, *next)
	}
	sc := g.find(from, h.time)
	switch {
	case h.kind == wire.StaleMarker:
		return t.judgeEnd(r, h, sc, next) == trueEnd
	case from == t.current:
		return t.isOwnNeeded(r, sc)
	case sc == nil, t.risksFall(r, h, sc, next):
		return false
	case sc.verdict == taken:
		// Reports of failed scrapes stay those of the current source.
		return !r.has(isReport) || r.lastBy == from || !isSameRound(h.time-r.last, g.interval())
	}
	return h.kind == wire.Scraped && sc.state == good && t.replacesLostSample(r, sc, next)
}

// isOwnNeeded says whether a postponed sample of the current source is written after all.
func (t *Table) isOwnNeeded(r *row, sc *scrape) bool {
	if sc != nil && sc.verdict == open && !t.mayHideScrapes(r, sc) { // a later scrape had its verdict first
		t.judgeBefore(&t.targets.list[r.target], sc.time+1)
	}
	return sc == nil || sc.verdict != passed || sc.state == good
}

// lacks says whether a scrape is taken, and a series has no sample of it: neither in the log nor held.
func (t *Table) lacks(r *row, sc *scrape) bool {
	isOfScrape := func(h *held) bool { return h.time == sc.time && t.held.sourceOf(h) == sc.source }
	return sc.verdict == taken && sc.time > r.last && !t.held.contains(r, sc.time, isOfScrape)
}

// replacesLostSample says whether a series needs a scrape that its target does not: the source that sent the rest of
// that time has lost this series' part, as when it died between two shards. Only a later sample shows that.
func (t *Table) replacesLostSample(r *row, sc *scrape, next *wire.Reading) bool {
	g := &t.targets.list[r.target]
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

// liesBetween is the rule for a loose series. Nothing says when its values were read, or from what a rule has made them.
// So a sample is filled only between two of the current source, and only if its value lies between theirs. Buckets are
// never filled, because nothing says whether all of them have come.
func (t *Table) liesBetween(r *row, h *held, next wire.Reading) bool {
	g, step := &t.targets.list[r.target], t.intervalOf(r)
	if h.kind != wire.Scraped || next.Kind != wire.Scraped || !r.isLive() || r.has(isBucket) || step == 0 {
		return false
	}
	if r.has(isRule) && r.last < t.since { // another source was current in between, and its results count
		return false
	}
	if g.hasScrapes() && !r.has(isRule) && g.newestForeign < r.last { // irregular timestamps are no hole
		return false
	}
	isInHole := next.Time-r.last > step*7/4 && !isSameRound(h.time-r.last, step) && next.Time-h.time >= t.distanceBefore(step)
	return isInHole && h.value >= min(r.value, next.Value) && h.value <= max(r.value, next.Value)
}
