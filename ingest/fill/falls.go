package fill

import (
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// A counter must not fall merely because its next sample is from another source. judgeFall decides all such cases. A
// fill is optional, so it is written only if the verdict is clearly good. A sample of the current source is kept unless
// the verdict is bad.

// fall is the verdict on two samples of a counter, from the best to the worst.
type fall uint8

const (
	noFall          fall = iota
	fallByReset          // a reset of the target explains it
	fallNearReset        // the fall is small, or the reset has explained one already; a clock may be the cause
	fallUnexplained      // there was no reset, or the fall is small and the reset has explained one already
)

// isLower reports whether the first value is less than the second. It is false if either is NaN, such as a stale marker
// or a value that is not known, so these never count as a fall.
func isLower(value, than float64) bool { return value < than }

// judgeFall returns whether a counter falls from one sample to the next, and how well a reset of the target explains
// the fall. One reset explains only one fall of each series: usedReset is the time of the newest reset that has already
// explained one. Clock skew makes the time of a reset uncertain, so resets close to usedReset count as the same one.
func (g *target) judgeFall(from, to wire.Reading, usedReset int64) fall {
	if !isLower(to.Value, from.Value) {
		return noFall
	}
	reset := g.resetFrom(from.Time, to.Time)
	isSmall := !holes.LooksLikeReset(from.Value, to.Value) // a restart usually costs more than half
	isUsed := usedReset >= reset-skewMax
	switch {
	case reset == forever, isSmall && isUsed: // the change of source is the likely cause
		return fallUnexplained
	case isSmall, isUsed: // the reset or a wrong clock may be the cause
		return fallNearReset
	}
	return fallByReset
}

// fallFromLog judges the step from the newest value of a series in the log to the sample s. It returns noFall unless
// the series is a counter, s is lower, and the change of source could be the cause.
func (t *Table) fallFromLog(r *row, s wire.Reading) fall {
	g := t.targetOf(r)
	if !r.has(isCounter) || s.Kind != wire.Scraped || !isLower(s.Value, r.value) {
		return noFall
	}
	if s.Time-r.last > skewMax { // after so long, no clock can be the cause
		return noFall
	}
	if g.isLocal { // each server counts for itself, so a switchover cannot avoid the fall
		return noFall
	}
	if g.fallsAsGauge(r, s.Time) { // a gauge may fall
		return noFall
	}
	// A target that was down and was reset has restarted, even if it had done so just before. A stale marker alone shows
	// no restart: only one server may have lost the target, and each server may have an exporter of its own.
	if r.has(isEnded) && g.wasReset(r.last, s.Time) && !t.isDisordered(g, s.Time) {
		return fallByReset
	}
	usedReset := int64(never)
	if g.resetLoggedAt <= r.last { // the log has shown that reset already, so it may not explain another fall
		usedReset = g.resetLoggedAt
	}
	return g.judgeFall(wire.Reading{Sample: wire.Sample{Time: r.last}, Value: r.value}, s, usedReset)
}

// fallsAsGauge reports whether a `…_count` or `…_sum` that has fallen by the time at is probably a gauge. After half an
// interval or more, only a very wrong clock could be the cause, and the target's real counters would show that too.
func (g *target) fallsAsGauge(r *row, at int64) bool {
	if !r.has(mayBeGauge) || !g.hasCounter || holes.IsSameRound(at-r.last, g.interval()) {
		return false
	}
	return g.before(forever, func(sc *scrape) bool { return sc.readLateBy > 0 }) == nil
}

// wouldFall reports whether a counter would fall only because its next sample is another source's. If b's clock is 5 s
// ahead, its sample of 10:00:03 was read before a's of 10:00:00. rate() would take the lower value for a reset, and
// show a spike.
func (t *Table) wouldFall(r *row, from sourceID, s wire.Reading) bool {
	if r.hasValueOf(from) { // a fall within one source is real
		return false
	}
	verdict := t.fallFromLog(r, s)
	if verdict == fallNearReset { // a reset may explain it, unless the clocks are known to differ
		return t.isDisordered(t.targetOf(r), s.Time)
	}
	return verdict == fallUnexplained
}

// risksFall reports whether a fill could make a counter fall, either from the previous sample to the fill, or from the
// fill to the current source's next sample, if that has arrived. Such a fill is dropped, because rate() would take the
// fall for a reset. A fall that a reset of the target clearly explains is allowed.
func (t *Table) risksFall(r *row, h *held, sc *scrape, next *wire.Reading) bool {
	g := t.targetOf(r)
	changesSource := t.held.sourceOf(h) != r.lastBy
	if changesSource && t.fallFromLog(r, h.reading()) > fallByReset { // the fill is lower than the log's last value
		return true
	}
	if next == nil || next.Time <= h.time { // no sample is known to follow the fill
		return false
	}
	if !r.has(isCounter) || !isLower(next.Value, h.value) {
		return false
	}
	// The next sample is lower than the fill. In two cases the fill has priority, and the next sample is then left out
	// if it would fall.
	if sc.verdict == taken && !sc.has(isFill) { // this is the rest of a former source's scrape
		return false
	}
	if own := g.find(t.current, next.Time); own != nil && own.verdict == skipped { // the next scrape is replaced anyway
		return false
	}
	usedReset := int64(never)
	if h.value < r.value { // one reset cannot explain a fall on both sides of the fill
		usedReset = forever
	}
	return g.judgeFall(h.reading(), *next, usedReset) > fallByReset
}

// mayProveGauge reports whether a held sample of a taken scrape should wait for the current source's next sample. It
// should if it is lower than the current source's last value without a clear reset, in a series such as `…_count` that
// may be a gauge. If the next sample shows that the series is a gauge, the fall is harmless, and the held sample can be
// stored.
func (t *Table) mayProveGauge(r *row, h *held, sc *scrape) bool {
	if !r.has(mayBeGauge) || sc.verdict != taken {
		return false
	}
	return r.hasValueOf(t.current) && t.fallFromLog(r, h.reading()) > fallByReset
}
