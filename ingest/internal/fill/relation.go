package fill

import (
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Among replicas, the current source decides what exists and what it is called. A standby supplies what the current
// source has failed to get. relationOf is the one answer to which of the two a standby's target is a case of. The
// verdicts on scrapes read it for the time of each scrape, and Compare for the present. It needs no history.

// relation says how a standby's target relates to those of the current source.
type relation uint8

const (
	shared  relation = iota // the current source has it too
	renamed                 // the current source scrapes it under other labels
	extra                   // the current source does not have it
)

// relationOf returns the relation of a standby's target at a time.
func (t *Table) relationOf(g *target, standby sourceID, at int64) relation {
	own := g.presenceOf(t.current)
	switch {
	case own.first <= at && own.scraped > at:
		return shared
	case t.isReplica(standby) && t.findRenamed(g, standby, t.current, at) != nil:
		return renamed
	case own.first > at, own.hasLeft, t.hasReturnedWithout(g, own):
		return extra
	}
	return shared // the current source is restarting, or its next scrape has not come
}

// hasReturnedWithout says whether the current source has gone on for rounds without a target that it never ended. A
// server that restarts writes no stale markers.
func (t *Table) hasReturnedWithout(g *target, own presence) bool {
	return t.clock-max(own.newest(), t.source(own.source).resumed) > 3*g.interval()+t.Delay.Milliseconds()
}

// renamedCandidatesMax bounds the targets of one instance that are compared.
const renamedCandidatesMax = 64

// findRenamed returns the target under whose labels one source scrapes what another has as g, or nil. It has the same
// instance and mostly the same metrics, and the source that has g lacks it.
func (t *Table) findRenamed(g *target, hasOriginal, hasTwin sourceID, at int64) *target {
	if g.instance == "" {
		return nil
	}
	candidates := t.targets.byInstance[g.instance]
	for _, position := range candidates[max(0, len(candidates)-renamedCandidatesMax):] {
		twin := &t.targets.list[position]
		p := twin.presenceOf(hasTwin)
		isScraped := !holes.IsHole(p.first-at, twin.interval()) && !holes.IsHole(at-p.good, twin.interval())
		if twin != g && isScraped && !t.goesOnWith(twin, hasOriginal, at) && twin.names.isMostlyLike(&g.names) {
			return twin
		}
	}
	return nil
}

// goesOnWith says whether a source has scraped a target before a time, and after it too, unless that scrape is not due.
func (t *Table) goesOnWith(g *target, source sourceID, at int64) bool {
	p := g.presenceOf(source)
	isDue := t.clock-t.Delay.Milliseconds() > p.newest()+g.interval()+p.took
	return p.first <= at && (p.scraped > at || !p.hasLeft && !isDue)
}

// judgeByRelation is the rule for a standby's held sample that the current source has not failed to get: it does not
// exist there, or has another name. It is undecided for all others. next is the current source's next sample, or nil.
func (t *Table) judgeByRelation(r *row, h *held, next *wire.Reading) outcome {
	g, from := t.targetOf(r), t.held.sourceOf(h)
	if from == t.current || h.kind == wire.StaleMarker || h.time <= r.last {
		return outcome{}
	}
	sc := g.find(from, h.time)
	var why reason
	switch {
	case !r.has(isScraped):
		if r.has(isRule|isAlert) || !g.hasScrapes() || t.relationOf(g, from, t.held.requests[h.request].scraped) != renamed {
			return outcome{}
		}
		why = targetIsRenamed
	case sc == nil:
		return outcome{}
	case sc.has(isRenamed):
		why = targetIsRenamed
	case sc.has(isExtraFailure):
		why = failureOfExtra
	case next == nil && (r.has(isOnlyOfStandby) || t.isLeftOutAround(r, h.time)):
		why = seriesOnlyOfStandby
	case r.has(isBucket) && sc.has(lacksBuckets):
		return drop(bucketsAreUnlike)
	default:
		return outcome{}
	}
	isLeftOpen := r.isLive() && r.lastBy == from && (r.has(isFilled) || why == failureOfExtra)
	if isLeftOpen && next == nil { // nobody else will end it
		return outcome{endsInstead, why}
	}
	return drop(why)
}

// isLeftOutAround says whether the current source's scrapes on both sides of a time have come whole, and lack a series.
func (t *Table) isLeftOutAround(r *row, at int64) bool {
	g := t.targetOf(r)
	isOwn := func(sc *scrape) bool { return sc.source == t.current && isTakenAndGood(sc) }
	before, after := g.before(at+1, isOwn), g.after(at, isOwn)
	if before == nil || after == nil || holes.IsHole(after.time-before.time, g.interval()) {
		return false
	}
	return (r.last < before.time || !r.isLive()) && g.isWhole(before) && g.isWhole(after)
}

// bucketsDiffer says whether a standby has had a bucket of the target around a time that the current source has not.
func (g *target) bucketsDiffer(at int64) bool {
	return !holes.IsHole(at-g.bucketsDifferAt, g.interval())
}

// recordOnlyOfStandby records a sample of a series that the current source has been seen to leave out.
func (t *Table) recordOnlyOfStandby(r *row, at int64) {
	r.flags |= isOnlyOfStandby
	if g := t.targetOf(r); r.has(isBucket) {
		g.bucketsDifferAt = max(g.bucketsDifferAt, at)
	}
}
