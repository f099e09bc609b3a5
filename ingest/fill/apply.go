package fill

import (
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file applies the verdicts on scrapes to the held samples of one series.

// applyHeld judges each held sample of a series before upTo, oldest first, and either appends it to the fills or drops
// it. None of them can wait any longer. next is the current source's next sample, and a is the call of Admit that
// handles it. Both may be nil.
func (t *Table) applyHeld(r *row, upTo int64, next *wire.Reading, a *admission) {
	on := occasion{upTo: upTo, next: next, admission: a}
	for r.held != 0 && t.held.oldest(r).time < upTo {
		t.settleOldest(r, &on)
	}
}

// judgeOrder drops a held sample that cannot be the next one of its series in the log. Otherwise the outcome is
// undecided.
func (t *Table) judgeOrder(r *row, h *held) outcome {
	from := t.held.sourceOf(h)
	switch {
	case h.time <= r.last:
		return drop(logIsAhead)
	case h.kind == wire.StaleMarker && !r.isLive():
		return drop(hasEndedAlready)
	case h.kind == wire.StaleMarker: // it ends a live series, and has no value that could fall
	case r.last == never && from != t.current:
		// The table knows no logged sample of the series. But the log may have some from before the table was built,
		// and an older one would be out of order.
		if h.time <= t.oldUpTo() {
			return drop(olderThanTable)
		}
	case t.wouldFall(r, from, h.reading()): // rate() would take the lower value for a reset
		return drop(counterWouldFall)
	}
	return outcome{}
}

// judgeHeld decides whether a held sample is written or dropped. The outcome is never to wait. next is the current
// source's next sample of the series, or nil. The first rule that decides wins. If none objects, a scraped series
// follows the verdict on its scrape, and any other series is judged by the samples around it.
func (t *Table) judgeHeld(r *row, h *held, next *wire.Reading) outcome {
	from := t.held.sourceOf(h)
	switch {
	case t.hasSeveralAddresses && t.isAddressOfCurrent(from):
		// It is the current source's own, and only has to be in order.
		return either(h.time > r.last, isOfSameServer, logIsAhead)
	case next != nil && t.leavesNoHole(r, h, next): // the usual case in a healthy pair
		return drop(noHole)
	case r.has(isAlert): // only the current source decides which alerts fire
		return drop(alertOfStandby)
	}
	if o := t.judgeByRelation(r, h, next); o.isDecided() { // the servers' configurations differ
		return o
	}
	if o := t.judgeOrder(r, h); o.isDecided() {
		return o
	}
	if r.has(isScraped) {
		return t.judgeByScrape(r, h, next)
	}
	return t.judgeByNeighbours(r, h, next)
}

// leavesNoHole reports whether a standby's sample is unnecessary, as in a healthy pair: the current source's next
// sample comes one interval after its last one.
func (t *Table) leavesNoHole(r *row, h *held, next *wire.Reading) bool {
	g := t.targetOf(r)
	if t.held.sourceOf(h) == t.current { // it is a postponed sample, not a standby's
		return false
	}
	if h.time <= g.othersTakenUpTo { // its scrape may be taken, and the series must then follow the rest of its target
		return false
	}
	return !holes.IsHole(next.Time-r.last, g.intervalOf(r))
}

// judgeByScrape applies the verdict on a scrape to one of its held samples. In general, the sample is written if its
// scrape is taken. next is the current source's next sample, or nil.
func (t *Table) judgeByScrape(r *row, h *held, next *wire.Reading) outcome {
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	sc := g.find(from, h.time)
	switch {
	case h.kind == wire.StaleMarker: // a series may really end in a scrape that is skipped
		return either(t.judgeEnd(r, h, sc, next) == trueEnd, endsSeries, seriesGoesOn)
	case from == t.current: // a postponed `up` = 0
		return either(t.isPostponedNeeded(r, sc), failureIsTrue, failureIsContradicted)
	case sc == nil: // the table had no room for the scrape, or has forgotten it
		return drop(scrapeIsUnknown)
	case t.risksFall(r, h, sc, next): // this counter keeps its hole, even if the rest of the scrape is filled
		return drop(counterWouldFall)
	case sc.verdict == taken:
		// The current source writes scrape_duration_seconds for its failed scrape too, so this round has one already.
		isSecondReport := r.has(isReport) && r.lastBy != from && holes.IsSameRound(h.time-r.last, g.interval())
		return either(!isSecondReport, scrapeIsTaken, reportOfFailureStays)
	case h.kind != wire.Scraped, sc.state != good: // a skipped failure is of no use to any series
		return drop(scrapeIsSkipped)
	}
	// The log has another scrape for this round, but this series may be missing from it.
	return either(t.replacesLostSample(r, sc, next), replacesLost, scrapeIsSkipped)
}

// judgeByNeighbours decides about a held sample that belongs to no scrape: the result of a rule, or a sample whose
// timestamp was set by the exporter. There is no verdict to follow, so the sample can be written only if next, the
// current source's next sample, is known and shows that it fits.
func (t *Table) judgeByNeighbours(r *row, h *held, next *wire.Reading) outcome {
	if next == nil {
		return drop(notBetweenNeighbours)
	}
	if t.isLastFill(r, h, *next) { // the current source lacked the whole target, and has just resumed it
		return write(targetIsLacked)
	}
	return either(t.liesBetween(r, h, *next), betweenNeighbours, notBetweenNeighbours)
}

// isPostponedNeeded reports whether a postponed sample of the current source must be written. sc is its scrape, or nil.
// The sample may be dropped only if that scrape is skipped and is not a good one: a stale marker in a good scrape
// really ends its series. If sc has no verdict yet, it is judged first, unless earlier scrapes may still be in a late
// shard.
func (t *Table) isPostponedNeeded(r *row, sc *scrape) bool {
	if sc != nil && sc.verdict == open && !t.mayHaveUnseenScrapes(r, sc) { // a later scrape had its verdict first
		t.judgeBefore(t.targetOf(r), sc.time+1)
	}
	return sc == nil || sc.verdict != skipped || sc.state == good
}

// isMissingFrom reports whether a scrape is taken, but the series has no sample from it, either in the log or held. The
// sample is then still in a late shard, or was lost, or the scrape did not contain the series.
func (t *Table) isMissingFrom(r *row, sc *scrape) bool {
	isOfScrape := func(h *held) bool { return h.time == sc.time && t.held.sourceOf(h) == sc.source }
	return sc.verdict == taken && sc.time > r.last && !t.held.contains(r, sc.time, isOfScrape)
}

// replacesLostSample reports whether one series needs its sample from the standby's skipped scrape sc, because the
// series is missing from a taken scrape within an interval of sc. sc must also fit into the resulting hole. next is the
// current source's next sample, or nil.
//
// Suppose that the current source restarts after sending only one of two shards. The log has its scrape of 10:00:00, so
// the standby's scrape of 10:00:03 is skipped. But the series of the unsent shard have a hole there, which only their
// next sample reveals.
func (t *Table) replacesLostSample(r *row, sc *scrape, next *wire.Reading) bool {
	g := t.targetOf(r)
	last := g.find(r.lastBy, r.last)
	if last == nil || !r.isLive() { // without a previous value, the series has no hole
		return false
	}
	if g.sharesUp() || g.step.mayBeOffset() { // the scrape without the series may be another endpoint's
		return false
	}
	lost := g.after(max(r.last+1, sc.time-g.interval()), isTakenAndGood)
	if lost == nil || lost.time > sc.time+g.interval() { // the log has no scrape for which sc could stand in
		return false
	}
	isComplete := lost.has(isFill) || lost.has(hasSize) && lost.samples == lost.size // only whole scrapes are filled
	if isComplete || !t.isMissingFrom(r, lost) {                                     // nothing of this series was lost
		return false
	}
	until := g.endOfHole(max(sc.time, lost.time), next, t.current)
	if until == forever || until <= lost.time { // the shard may only be late
		return false
	}
	return t.fitsBetween(g, last, sc, until) && !t.isDisordered(g, sc.time)
}

// endOfHole returns when a series resumes after the given time: at the current source's next sample, at another
// source's scrape, or at a failed scrape. It returns forever if that is not known yet.
func (g *target) endOfHole(after int64, next *wire.Reading, current sourceID) int64 {
	until := int64(forever)
	if next != nil {
		until = next.Time
	}
	// A good scrape of the current source ends no hole, because the series may be lost from that one too.
	endsHole := func(sc *scrape) bool { return sc.verdict == taken && (sc.source != current || sc.state == failed) }
	if end := g.after(after+1, endsHole); end != nil {
		until = min(until, end.time)
	}
	return until
}

// isLastFill reports whether to write the held sample h as the last fill of a series, before the current source takes
// the series over again with the sample next. It is for series whose timestamps the exporter sets.
//
// Suppose that a standby's cAdvisor samples were filled while the current source lacked that target. When the current
// source resumes, the standby's last sample is not due yet, and dropping it would leave a hole.
func (t *Table) isLastFill(r *row, h *held, next wire.Reading) bool {
	isBeingFilled := r.isLiveBy(t.held.sourceOf(h)) && r.has(isFilled)
	if !isBeingFilled {
		return false
	}
	// A standby's rule may have been computed from other samples than the stored ones. Its result is safe only if its
	// value lies between the neighbouring values, which liesBetween checks.
	if r.has(isRule) {
		return false
	}
	if r.has(isCounter) && isLower(next.Value, h.value) { // the counter would fall from the fill to next
		return false
	}
	return next.Time-h.time >= t.distanceBefore(t.targetOf(r).intervalOf(r))
}

// liesBetween reports whether a held sample that belongs to no scrape fills a hole between the current source's last
// sample in the log and its next sample. The current source may have skipped an evaluation of its rules, for example. A
// standby may compute a rule from other samples, so its value is trusted only between those two values.
func (t *Table) liesBetween(r *row, h *held, next wire.Reading) bool {
	g := t.targetOf(r)
	step := g.intervalOf(r)
	switch {
	case h.kind != wire.Scraped, next.Kind != wire.Scraped: // a stale marker has no value to compare
		return false
	case !r.isLiveBy(t.current): // there is no previous value of the current source
		return false
	case step == 0: // without an interval, a hole cannot be recognized
		return false
	case r.has(isRule) && r.last < t.currentSince: // another source was current in between, and its results count
		return false
	case !r.has(isRule) && g.hasScrapes() && g.othersTakenUpTo < r.last:
		return false // no scrape was missed: the exporter's timestamps are merely irregular
	case !holes.IsClearHole(next.Time-r.last, step): // no sample is missing
		return false
	case holes.IsSameRound(h.time-r.last, step), next.Time-h.time < t.distanceBefore(step):
		return false // it would nearly duplicate one of the two
	}
	return holes.IsPlausible(r.traits(), h.value, r.value, next.Value)
}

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
