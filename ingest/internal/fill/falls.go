package fill

import (
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// A counter must not fall only because its next sample is another source's. judgeFall is the one rule for that. A fill
// can be done without, so it needs a sure verdict; a sample of the current source stays unless the verdict is bad.

// fall is the verdict on two samples of a counter, from the best to the worst.
type fall uint8

const (
	noFall          fall = iota
	fallByReset          // a reset of the target explains it
	fallNearReset        // it is small, or the reset has explained a fall already. A clock may be the cause too
	fallUnexplained      // there was no reset, or both of that
)

// isLower is false for NaN on either side.
func isLower(value, than float64) bool { return value < than }

// judgeFall judges the step from one sample to the next. usedReset is the time of the newest reset that has explained a
// fall of this series. Clocks blur the time of a reset, so it stands for those around it.
func (g *target) judgeFall(from, to wire.Reading, usedReset int64) fall {
	if !isLower(to.Value, from.Value) {
		return noFall
	}
	reset := g.resetFrom(from.Time, to.Time)
	isSmall := !holes.LooksLikeReset(from.Value, to.Value)
	isUsed := usedReset >= reset-skewMax
	switch {
	case reset == forever, isSmall && isUsed:
		return fallUnexplained
	case isSmall, isUsed:
		return fallNearReset
	}
	return fallByReset
}

// fallFromLog judges the step from the newest sample of a series in the log.
func (t *Table) fallFromLog(r *row, s wire.Reading) fall {
	if !r.has(isCounter) || s.Kind != wire.Scraped || !isLower(s.Value, r.value) {
		return noFall
	}
	if s.Time-r.last > skewMax { // after so long, no clock can be the cause
		return noFall
	}
	g := t.targetOf(r)
	if g.isLocal { // each server counts for itself, so a switchover cannot avoid the fall
		return noFall
	}
	usedReset := int64(never)
	if g.resetLogged <= r.last {
		usedReset = g.resetLogged
	}
	return g.judgeFall(wire.Reading{Sample: wire.Sample{Time: r.last}, Value: r.value}, s, usedReset)
}

// wouldFall says whether a counter would fall only because its next sample is another source's. If b's clock is 5 s ahead,
// its sample of 10:00:03 was read before a's of 10:00:00. rate() would take the lower value for a reset, and show a spike.
func (t *Table) wouldFall(r *row, from sourceID, s wire.Reading) bool {
	if r.hasValueOf(from) {
		return false
	}
	verdict := t.fallFromLog(r, s)
	if verdict == fallNearReset {
		return t.isDisordered(t.targetOf(r), s.Time)
	}
	return verdict == fallUnexplained
}

// risksFall says whether a fill could make a counter fall, before it or to the current source's next sample, if that has come.
func (t *Table) risksFall(r *row, h *held, sc *scrape, next *wire.Reading) bool {
	if t.held.sourceOf(h) != r.lastBy && t.fallFromLog(r, h.reading()) > fallByReset {
		return true
	}
	if next == nil || next.Time <= h.time {
		return false
	}
	if !r.has(isCounter) || !isLower(next.Value, h.value) {
		return false
	}
	// The rest of a former source's scrape goes first. The next sample then follows only if it does not fall.
	if sc.verdict == taken && !sc.has(isFill) {
		return false
	}
	g := t.targetOf(r)
	if own := g.find(t.current, next.Time); own != nil && own.verdict == skipped {
		return false
	}
	usedReset := int64(never)
	if h.value < r.value { // one reset cannot explain a fall on both sides of the fill
		usedReset = forever
	}
	return g.judgeFall(h.reading(), *next, usedReset) > fallByReset
}

// mayProveGauge says whether a held sample of a taken scrape would fall, in a series that may be a gauge. The sample
// before it may have been a spike, which the current source's next one will show.
func (t *Table) mayProveGauge(r *row, h *held, sc *scrape) bool {
	if !r.has(mayBeGauge) || sc.verdict != taken {
		return false
	}
	return r.hasValueOf(t.current) && t.fallFromLog(r, h.reading()) > fallByReset
}
