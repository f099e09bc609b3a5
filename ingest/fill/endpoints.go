package fill

import (
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// kube-prometheus scrapes the API server's /metrics every 30 s and its /metrics/slis every 5 s, with identical target
// labels. The two endpoints share one `up`, so they look like one target whose scrapes each lack some series. The
// table cannot tell which endpoint a failed or missing scrape belongs to. So such a target gets no fills while the
// current source scrapes it, and its interval is that of its slowest endpoint.

// sharedUpMemory is the number of intervals for which a target keeps its endpoints without new evidence.
const sharedUpMemory = 4

// offsetMax is the distance, in milliseconds, below which two scrapes are more likely of two endpoints than of one.
const offsetMax = 4000

// sharesUp reports whether several endpoints write the target's `up`.
func (g *target) sharesUp() bool { return g.step.slowest != 0 }

// recordDistance looks for a shared `up` in two consecutive samples that one source has of a live, scraped series.
// skipFlag is the row's flag for that sequence of samples: skipsInLog or skipsOnStandby.
func (t *Table) recordDistance(r *row, skipFlag rowFlags, previous moment, at int64) {
	g := t.targetOf(r)
	if !g.step.isConfirmed && !r.has(isUp|isReport|isTargetInfo) {
		// Unlike `up`, an exposed series belongs to one endpoint. So its distance shows whether a new target's very
		// short interval is real; see mayBeOffset.
		g.step.ofSeries = int32(min(at-previous.time, stepMax))
	}
	if interval := g.step.measured(); at-previous.time <= interval+interval/8 {
		// The series is in consecutive scrapes, so an earlier skip was just a lost request.
		r.flags &^= skipFlag
		return
	}
	t.recordLongDistance(r, skipFlag, previous, at)
}

// recordLongDistance handles a series whose samples at previous and at are more than an interval apart. If it has
// skipped a good scrape, that scrape may be another endpoint's, and the distance is then its own endpoint's interval.
func (t *Table) recordLongDistance(r *row, skipFlag rowFlags, previous moment, at int64) {
	g := t.targetOf(r)
	distance := at - previous.time
	skipped := g.after(previous.time+1, isOf(previous.source))
	if skipped == nil || skipped.time >= at { // the source has not scraped in between, so this is an ordinary hole
		return
	}
	if !t.isEvidenceOfEndpoint(r, previous, skipped) { // a failure, federation or the like explains the skip as well
		return
	}
	// A lost request makes a series skip a scrape too, but not twice in a row, and not a scrape outside the target's
	// rhythm. Without a confirmed interval, the scrapes have no rhythm that the skipped one could belong to. The rhythm
	// is no evidence if the exporter sets timestamps of its own.
	isOffRhythm := !g.step.isConfirmed || g.hasOtherRhythm(skipped, previous.time, at)
	showsEndpoints := r.has(skipFlag) || isOffRhythm && !g.hasOwnTimes
	r.flags |= skipFlag
	if !showsEndpoints {
		return
	}
	if holes.IsHole(distance, slowestInterval) { // over 7.5 minutes is too long for an endpoint's interval
		return
	}
	// A shorter distance is a faster endpoint's. It counts only once the longer one has stayed away for two of its
	// intervals, and so was probably a hole.
	isOfSlowest := distance >= int64(g.step.slowest)*7/8
	isSlowestOutdated := at > g.sharesUpUntil-int64(g.step.slowest)*2
	if isOfSlowest || isSlowestOutdated {
		g.step.slowest = int32(distance)
		g.sharesUpUntil = at + sharedUpMemory*distance
	}
}

// hasOtherRhythm reports whether the scrapes from skipped on have an interval that divides the distance between a
// series' samples at from and until, but another offset. An example is 2 s, 7 s, 12 s between samples at 0 s and 30 s.
func (g *target) hasOtherRhythm(skipped *scrape, from, until int64) bool {
	next := g.after(skipped.time+1, isOf(skipped.source))
	if next == nil || next.time >= until { // one scrape in between shows no rhythm
		return false
	}
	interval := next.time - skipped.time
	jitter := interval / 50
	return skipped.time-from < interval-jitter && (until-from+jitter)%interval <= 2*jitter
}

// mayBeOffset reports whether a new target's interval is so short that it may be the offset between two endpoints.
// It is not an offset if an exposed series has the same interval.
func (s step) mayBeOffset() bool {
	isShort := s.usual != 0 && s.measured() < offsetMax
	return !s.isConfirmed && isShort && !isAbout(s.ofSeries, int32(s.measured()))
}

// isEvidenceOfEndpoint reports whether another endpoint is a likely reason why a series is missing from the scrape
// that follows its previous sample.
func (t *Table) isEvidenceOfEndpoint(r *row, previous moment, skipped *scrape) bool {
	g := t.targetOf(r)
	switch {
	case skipped.state != good: // a failed scrape lacks all series
		return false
	case t.hasSeveralAddresses: // the missing sample may have come through the server's other address
		return false
	case g.looksFederated, g.isInRhythm(previous, skipped): // the series comes and goes, and nobody sends its markers
		return false
	case r.has(isUp | isReport | isTargetInfo): // every endpoint has these
		return false
	case wire.IsRule(t.metrics.list[r.metric].name): // a slower rule may share the scrapes' times by chance
		return false
	}
	sc := g.find(previous.source, previous.time)
	if sc == nil { // the table keeps only recent scrapes, and a slow endpoint's previous one may be older
		return true
	}
	return sc.has(hasUp) // without `up`, the exporter may have set that time, and the series follows no scrapes
}

// isInRhythm reports whether skipped follows the scrape at previous after exactly the target's confirmed interval.
// Another endpoint's scrape would divide that interval.
func (g *target) isInRhythm(previous moment, skipped *scrape) bool {
	interval := g.step.measured()
	off := skipped.time - previous.time - interval
	return g.step.isConfirmed && max(off, -off) <= interval/200
}

// recordLoggedDistance calls recordDistance for a sample that is about to follow the series' newest one in the log.
func (t *Table) recordLoggedDistance(r *row, from sourceID, s wire.Sample) {
	isConsecutive := r.lastBy == from && s.Time > r.last && !r.has(isEnded|isFilled|isPostponed)
	if isConsecutive && r.has(isScraped) {
		t.recordDistance(r, skipsInLog, r.loggedMoment(), s.Time)
	}
}

// intervalOfScraped returns the interval of one of the target's scraped series in milliseconds, or 0.
func (g *target) intervalOfScraped(r *row) int64 {
	if g.sharesUp() && !r.has(skipsInLog|skipsOnStandby) {
		return g.step.measured()
	}
	return g.step.interval()
}

// fillsAllEndpoints reports whether to store a standby's good scrape of a target with a shared `up`. While the current
// source does not scrape the target at all, every scrape of one standby is stored.
func (t *Table) fillsAllEndpoints(g *target, sc *scrape) bool {
	if g.nextOfCurrent(sc.time, t.current) != forever || t.isDisordered(g, sc.time) {
		return false
	}
	last := g.before(sc.time, isTaken)
	return last == nil || last.source == sc.source || holes.IsHole(sc.time-last.time, g.interval())
}
