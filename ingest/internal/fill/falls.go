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
	isSmall, isUsed := !holes.LooksLikeReset(from.Value, to.Value), usedReset >= reset-skewMax
	switch {
	case reset == forever, isSmall && isUsed:
		return fallUnexplained
	case isSmall, isUsed:
		return fallNearReset
	}
	return fallByReset
}

// fallFromLog judges the step from the newest sample of a series in the log. After a long time no clock can be the cause
// of a fall, and on localhost one cannot be avoided.
func (t *Table) fallFromLog(r *row, s wire.Reading) fall {
	if !r.has(isCounter) || s.Kind != wire.Scraped || !isLower(s.Value, r.value) || s.Time-r.last > skewMax {
		return noFall
	}
	g, usedReset := t.targetOf(r), int64(never)
	if g.isLocal {
		return noFall
	}
	if g.resetLogged <= r.last {
		usedReset = g.resetLogged
	}
	return g.judgeFall(wire.Reading{Sample: wire.Sample{Time: r.last}, Value: r.value}, s, usedReset)
}

// wouldFall is the backstop for any sample that follows another source's.
func (t *Table) wouldFall(r *row, from sourceID, s wire.Reading) bool {
	if r.hasValueOf(from) {
		return false
	}
	verdict := t.fallFromLog(r, s)
	return verdict == fallUnexplained || verdict == fallNearReset && t.isDisordered(t.targetOf(r), s.Time)
}

// risksFall says whether a fill could make a counter fall, before it or to the current source's next sample, if that has come.
func (t *Table) risksFall(r *row, h *held, sc *scrape, next *wire.Reading) bool {
	if t.held.sourceOf(h) != r.lastBy && t.fallFromLog(r, h.reading()) > fallByReset {
		return true
	}
	if next == nil || next.Time <= h.time || !r.has(isCounter) || !isLower(next.Value, h.value) {
		return false
	}
	g, usedReset := t.targetOf(r), int64(never)
	if own := g.find(t.current, next.Time); sc.verdict == taken && !sc.has(isFill) || own != nil && own.verdict == skipped {
		return false // the rest of a former source's scrape goes first; the next sample follows only if it does not fall
	}
	if h.value < r.value {
		usedReset = forever
	}
	return g.judgeFall(h.reading(), *next, usedReset) > fallByReset
}

// mayProveGauge says whether a held sample of a taken scrape would fall, in a series that may be a gauge. The sample
// before it may have been a spike, which the current source's next one will show.
func (t *Table) mayProveGauge(r *row, h *held, sc *scrape) bool {
	return r.has(mayBeGauge) && sc.verdict == taken && r.hasValueOf(t.current) && t.fallFromLog(r, h.reading()) > fallByReset
}
