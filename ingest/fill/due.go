package fill

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// A healthy standby scrapes some targets nearly half an interval before the current source. With two million series,
// hundreds of thousands of its samples are held at any moment, and none becomes due. This file tells Release which
// targets it need not judge. It is only an optimization: judgeAtHorizon would make all their samples wait anyway.

// heldOfTarget sums up the held samples of a target.
type heldOfTarget struct {
	count int
	// The other fields cover all samples that were held since count was last zero.
	earliest       int64 // the oldest time that counts for the delay of one
	earliestMarker int64 // the time of the oldest stale marker, or forever; see isMarkerBehindFills
	hasPostponed   bool  // one is of the current source; see hasExpiredPostponed
}

// countHeld adds a held sample to its target's summary, g.held: the number of held samples, their earliest time, the
// earliest stale marker, and whether one is a postponed sample (hasPostponed). The summary lets Release skip the target
// while none of its held samples can be due.
func (t *Table) countHeld(g *target, h *held) {
	rq := &t.held.requests[h.request]
	if g.held.count == 0 { // the old summary is about samples that are gone
		g.held = heldOfTarget{earliest: forever, earliestMarker: forever}
	}
	g.held.earliest = min(g.held.earliest, h.time, rq.scrapeTime)
	if h.kind == wire.StaleMarker {
		g.held.earliestMarker = min(g.held.earliestMarker, h.time)
	}
	g.held.hasPostponed = g.held.hasPostponed || rq.own != nil
	g.held.count++
}

// moveHeld updates the summaries of held samples in two targets, when a series moves from one to the other. The samples
// themselves stay in the series' ring.
func (t *Table) moveHeld(r *row, from, to *target) {
	for at := r.held; at != 0; {
		h := &t.held.samples[at]
		from.held.count--
		t.countHeld(to, h)
		if h.next == r.held { // the ring is complete
			return
		}
		at = h.next
	}
}

// removeOldest removes the oldest held sample of a series, which must have one.
func (t *Table) removeOldest(r *row) {
	t.targetOf(r).held.count--
	t.held.removeOldest(r)
}

// dueUpTo returns the time up to which held samples with the given scrape interval are due. That is the horizon, minus
// half an interval by which the current source's matching scrape may begin later, minus up to half an interval, but at
// most 30 s, for the duration of that scrape.
func (h Horizon) dueUpTo(interval int64) int64 {
	return h.Usual - min(interval, interval/2+holes.PresumedInterval/2)
}

// isTakenFill reports whether a scrape is a standby's that is stored to fill a hole.
func isTakenFill(sc *scrape) bool { return isTaken(sc) && sc.has(isFill) }

// mayHaveDueSamplesOf reports whether the current source may be overdue for any held sample of a target. If it returns
// false, Release skips the target's series. Two kinds of samples may be due before the horizon reaches them: postponed
// ones that have waited too long, and stale markers that a fill has overtaken.
func (t *Table) mayHaveDueSamplesOf(g *target, horizon Horizon) bool {
	if g.held.count == 0 {
		return false
	}
	if g.held.hasPostponed && t.hasOldPostponed() { // a postponed sample may have reached its limit
		return true
	}
	if g.held.earliestMarker != forever && g.after(g.held.earliestMarker, isTakenFill) != nil {
		// A fill has reached a held marker. Its series gets no next sample that would settle it.
		return true
	}
	if !g.hasScrapes() { // each series has an interval of its own
		return g.held.earliest <= horizon.Usual
	}
	return g.held.earliest <= horizon.dueUpTo(g.interval())
}

// mayHaveDueSamples reports whether the current source may be overdue for any held sample. If it returns false, Release
// can skip its pass over all rows.
func (t *Table) mayHaveDueSamples(horizon Horizon) bool {
	isOld := func(rq request) bool { return rq.holds > 0 && rq.scrapeTime < horizon.Usual }
	if !t.hasOldPostponed() && !slices.ContainsFunc(t.held.requests, isOld) { // every request is newer than the horizon
		return false
	}
	for i := range t.targets.list {
		if t.mayHaveDueSamplesOf(&t.targets.list[i], horizon) {
			return true
		}
	}
	return false
}

// HasWork reports whether Release may do anything at this horizon.
func (t *Table) HasWork(horizon Horizon) bool {
	hasPostponed := len(t.own.requests)+len(t.own.series) > 0
	return t.sweepAt != 0 || hasPostponed || t.holdsUndelayed() || t.mayHaveDueSamples(horizon)
}

// holdsUndelayed reports whether the table holds samples that need not wait for the current source, because they come
// from a source without a replica or from another address of the current source. Release must then visit all series
// with held samples, whether or not they are due.
func (t *Table) holdsUndelayed() bool {
	return slices.ContainsFunc(t.held.requests, func(rq request) bool {
		return rq.holds > 0 && (t.hasNoReplica(rq.source) || t.isAddressOfCurrent(rq.source))
	})
}
