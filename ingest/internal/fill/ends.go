package fill

import (
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// A series ends with a stale marker. judgeEnd is the one rule for a marker that is held: a standby's, or a postponed one
// of the current source.

// end is the verdict on a held stale marker.
type end uint8

const (
	falseEnd            end = iota // the series goes on, or has ended already
	trueUnlessContinued            // it is true unless something goes on with the series before the marker is overdue
	trueEnd
)

// judgeEnd judges the oldest held sample of a series that belongs to scrapes. sc is its scrape, and next the current
// source's next sample; both may be nil.
func (t *Table) judgeEnd(r *row, h *held, sc *scrape, next *wire.Reading) end {
	g, from := t.targetOf(r), t.held.sourceOf(h)
	isTrue, isOwn := false, from == t.current
	switch {
	case t.judgeOrder(r, h).isDecided():
		return falseEnd
	case r.has(isAlert):
	case g.leavesOpen(r, from) || sc != nil && sc.has(endsTarget) && r.lastBy == from:
		isTrue = !t.hasTakenEnd(r, h, next)
	case isOwn:
		isTrue = t.isPostponedNeeded(r, sc) || g.staysUnfilled(h) || r.has(isBucket) && g.bucketsDiffer(h.time)
	default:
		isTrue = sc != nil && sc.verdict == taken
	}
	switch {
	case isTrue:
		return trueEnd
	case next != nil || sc == nil:
	case isOwn && t.endsUnfollowed(g, h):
		return trueEnd
	case isOwn && (t.isGone(r) || t.held.samples[r.held].time == h.time), // neither a fill nor the source itself goes on
		!isOwn && t.hasEnded(g, sc, h) && (sc.state == good || !t.holdsOwnEnd(r, from) && !t.hasTakenEnd(r, h, nil)):
		return trueUnlessContinued
	}
	return falseEnd
}

// endsUnfollowed says whether the current source has ended a target with a marker, and no good scrape of a standby will
// follow that. One may have contradicted it just before the target stopped responding, or before its new labels showed.
func (t *Table) endsUnfollowed(g *target, h *held) bool {
	isRenamed := g.renamedAt >= h.time-g.interval() // then the scrapes without a verdict will be skipped too
	mayFollow := func(sc *scrape) bool {
		return isTakenAndGood(sc) || sc.state == good && sc.verdict == open && !isRenamed
	}
	return g.presenceOf(t.current).hasLeft && g.after(h.time, mayFollow) == nil
}

// isGone says whether the next good scrape that the log has after a series has come whole, and lacks the series.
func (t *Table) isGone(r *row) bool {
	g := t.targetOf(r)
	next := g.after(r.last+1, isTakenAndGood)
	isOfNext := func(h *held) bool { return h.time == next.time && h.kind == wire.Scraped }
	return next != nil && r.isLive() && !r.has(isUp|isReport) && !t.held.contains(r, next.time, isOfNext) && g.isSurelyWhole(next)
}

// hasEnded says whether a standby's stale marker is true, although its scrape is not taken. The current source has not
// sent the series since, and has no marker for it if only fills had it, or if it has restarted. A marker that its source
// sent while it was current needs only that nothing has followed.
func (t *Table) hasEnded(g *target, sc *scrape, h *held) bool {
	if t.held.requests[h.request].own != nil && g.after(sc.time, func(next *scrape) bool { return next.state == good }) == nil {
		return true
	}
	last := g.before(forever, isTaken)
	return sc.state == good || last != nil && (last.state == failed || last.source == t.current && last.time > sc.time)
}

// holdsOwnEnd says whether the source that wrote a series last has a marker for it too, unless that is the given source.
func (t *Table) holdsOwnEnd(r *row, besides sourceID) bool {
	return r.lastBy != besides && t.held.contains(r, forever, func(h *held) bool {
		return h.kind == wire.StaleMarker && t.held.sourceOf(h) == r.lastBy
	})
}

// isOvertakenEnd says whether a stale marker is of a fill, or is the current source's before one. A series that has
// ended gets no later sample that would apply the verdict.
func (t *Table) isOvertakenEnd(g *target, sc *scrape, h *held) bool {
	if h.kind != wire.StaleMarker {
		return false
	}
	next := g.after(sc.time, isTaken)
	return next != nil && next.has(isFill) && (next == sc || sc.source == t.current)
}

// leavesOpen says whether the log has a target as down, and one of its series as alive that a source wrote last. The
// failed scrape is another source's, which may never have had the series. So only this source's marker can end it.
func (g *target) leavesOpen(r *row, from sourceID) bool {
	return r.lastBy == from && r.isLive() && !r.has(isUp|isReport) &&
		g.after(r.last+1, isTaken) != nil && g.after(r.last+1, isTakenAndGood) == nil
}

// hasTakenEnd says whether another scrape's marker ends a series in the place of a held one, together with its other shards.
func (t *Table) hasTakenEnd(r *row, h *held, next *wire.Reading) bool {
	g := t.targetOf(r)
	if sc := g.find(t.held.sourceOf(h), h.time); sc != nil && sc.has(endsTarget) {
		return false
	}
	return next != nil && next.Kind == wire.StaleMarker || t.held.contains(r, h.time+g.interval(), func(other *held) bool {
		sc := g.find(t.held.sourceOf(other), other.time)
		return other != h && other.kind == wire.StaleMarker && sc != nil && sc.verdict == taken
	})
}

// staysUnfilled says whether a hole follows a stale marker that a standby has contradicted, and no fill closes it.
func (g *target) staysUnfilled(h *held) bool {
	next := g.after(h.time, isTakenAndGood)
	return next != nil && holes.IsHole(next.time-h.time, 2*g.interval())
}
