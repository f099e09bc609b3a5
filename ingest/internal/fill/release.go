package fill

import (
	"slices"

	"github.com/highlander-io/highlander/fsm/wire"
)

// releaseMax is about the largest number of fills that one call of Release returns.
const releaseMax = 20_000

// Release decides about the held samples for which the current source is overdue. horizon is a sample time up to which
// the current source has sent all that it has. If isDone is false, the caller should write the fills and call again. The
// list is valid until the next call of the table.
func (t *Table) Release(horizon int64) (fills []Fill, isDone bool) {
	t.fills = t.fills[:0]
	if !slices.ContainsFunc(t.held.requests, func(rq request) bool { return rq.holds > 0 && rq.scraped < horizon }) {
		t.sweepAt = len(t.rows) // the usual case, which needs no look at the rows
	}
	for ; t.sweepAt < len(t.rows) && t.held.count > 0; t.sweepAt++ {
		if len(t.fills) >= releaseMax {
			return t.fills, false
		}
		r := &t.rows[t.sweepAt]
		for round := 0; r.held != 0 && t.isDue(r, horizon); {
			if t.releaseOldest(r, forever, round) {
				round++
			}
		}
	}
	t.sweepAt = 0
	return t.fills, true
}

// isDue says whether the current source's sample for the oldest held one is overdue. That sample is scraped at most
// half an interval later, and a slow scrape takes a part of an interval more.
func (t *Table) isDue(r *row, horizon int64) bool {
	interval := t.intervalOf(r)
	return t.held.requests[t.held.oldest(r).request].scraped+min(interval, interval/2+presumedStep/2) <= horizon
}

// releaseOldest removes the oldest held sample of a series, and adds it to the fills if it is needed. next is the time
// of the current source's next sample, or forever.
func (t *Table) releaseOldest(r *row, next int64, round int) (isFilled bool) {
	s := t.held.oldest(r)
	if isFilled = t.isNeeded(r, s, next); isFilled {
		rq := &t.held.requests[s.request]
		t.fills = append(t.fills, Fill{
			Item: rq.item, Source: t.sources[rq.source-1], Series: int(s.series), Time: s.time, Round: round,
		})
		t.noteFilled(r, rq.source, wire.Sample{Time: s.time, Kind: s.kind})
	}
	t.held.removeOldest(r)
	return isFilled
}

// isNeeded is the rule for a held sample.
func (t *Table) isNeeded(r *row, s *held, next int64) bool {
	interval := t.intervalOf(r)
	switch {
	case r.isLive() && !isHole(next-r.last, interval), !t.fitsBetween(r, s, next):
		return false
	case s.kind == wire.StaleMarker:
		return r.isLive() && !t.hasBetter(r, s, next)
	}
	return t.isMissedByCurrent(r, s, next) && !t.hasBetter(r, s, next)
}

// distanceBefore is the least distance from a fill to the next sample of the current source. It is below half an
// interval, so that jitter cannot rule out both of a standby's samples in a hole.
func (t *Table) distanceBefore(interval int64) int64 {
	return max(interval*4/10, t.Guard.Milliseconds()+1)
}

// fitsBetween says whether a held sample is far enough from the last sample in the log, and from the next one.
func (t *Table) fitsBetween(r *row, s *held, next int64) bool {
	interval, after := t.intervalOf(r), int64(1)
	switch {
	case r.last == never:
		return s.time > t.unknownUpTo+t.Guard.Milliseconds() && next-s.time >= t.distanceBefore(interval)
	case s.kind == wire.StaleMarker, r.has(isEnded):
	case r.lastBy == t.held.requests[s.request].source:
		after = interval / 2
	default:
		after = max(interval/2, t.Guard.Milliseconds()+1)
	}
	return s.time-r.last >= max(after, 1) && next-s.time >= t.distanceBefore(interval)
}

// isMissedByCurrent says whether the current source would have a series at the time of a held sample, if it scraped as
// well as the standby. It would not if the two only name the series differently, or if the target has just added it.
func (t *Table) isMissedByCurrent(r *row, s *held, next int64) bool {
	g, interval := &t.targets.list[r.target], t.intervalOf(r)
	if r.isLive() && r.has(isOfCurrent) && !r.has(isWithdrawn) && r.step.usual == 0 && g.step == 0 {
		return false // nothing says how often the series is scraped
	}
	lacksTarget := g.isLacked(t.current, t.held.requests[s.request].source, s.time, interval)
	if next != forever {
		return r.isLive() || lacksTarget || next-s.time > interval+interval/10
	}
	if r.has(isWithdrawn) && g.hasUp && g.scrapesOf(t.current).failed < r.last-interval && !lacksTarget && !r.has(isUp) {
		r.set(isOfCurrent, false) // its stale marker came from a good scrape
	}
	// Without its interval, a series of a healthy target may just be a slow one.
	isOverdue := r.step.usual > 0 || r.has(isWithdrawn)
	r.set(isWithdrawn, false)
	return lacksTarget || r.isLive() && r.has(isOfCurrent) && isOverdue
}

// hasBetter says whether a later held sample stands for the same scrape as s, and is the better fill: a good sample
// instead of a bad one, or the one of several standbys that keeps the rhythm of the series.
func (t *Table) hasBetter(r *row, s *held, next int64) bool {
	interval := t.intervalOf(r)
	due, upTo := s.time, s.time+interval/2
	if r.isLive() && !isHole(s.time-r.last, interval) {
		due, upTo = r.last+interval, r.last+interval+interval/2
	}
	distance := func(h *held) int64 { return max(h.time-due, due-h.time) }
	return t.held.contains(r, upTo, func(other *held) bool {
		if other == s || other.kind == wire.StaleMarker || !t.fitsBetween(r, other, next) {
			return false
		}
		if other.kind != s.kind {
			return other.kind == wire.Scraped
		}
		return distance(other) < distance(s)
	})
}
