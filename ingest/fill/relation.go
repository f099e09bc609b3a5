package fill

import (
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Among replicas, the current source decides which targets exist and what their labels are. A standby only supplies
// what the current source has failed to scrape. relationOf tells these cases apart for a standby's target. The verdicts
// on scrapes call it for the time of each scrape, and Compare calls it for the present. It needs no history.

// relation says how a standby's target relates to the current source's targets.
type relation uint8

const (
	shared  relation = iota // the current source has it too
	renamed                 // the current source scrapes it under other labels
	extra                   // the current source does not have it
)

// relationOf returns the relation of a standby's target at a time. When in doubt, it is shared.
func (t *Table) relationOf(g *target, standby sourceID, at int64) relation {
	own := g.presenceOf(t.current)
	switch {
	case own.first <= at && own.lastScrape > at: // the current source has scraped it before and after that time
		return shared
	case t.isReplica(standby) && t.findRenamed(g, standby, t.current, at) != nil:
		// A change of labels has reached only one server. An unrelated source's lookalike is a target of its own.
		return renamed
	case own.first > at, own.hasRemoved, t.hasReturnedWithout(g, own):
		// The current source did not have it yet, has removed it, or has restarted without it.
		return extra
	}
	return shared // the current source is restarting, or its next scrape has not come
}

// hasReturnedWithout reports whether the current source has continued for several rounds without a target for which it
// sent no stale marker. A server that restarts writes no stale markers.
func (t *Table) hasReturnedWithout(g *target, own presence) bool {
	return t.clock-max(own.newest(), t.source(own.source).resumedAt) > 3*g.interval()+t.Delay.Milliseconds()
}

// renamedCandidatesMax bounds the targets of one instance that are compared.
const renamedCandidatesMax = 64

// findRenamed returns the target that hasRenamed scrapes in place of hasOriginal's target g, under other labels, or
// nil.
//
// A reload that adds a label to all targets reaches one server first. Each then has a target that the other lacks, with
// the same instance and mostly the same metrics.
func (t *Table) findRenamed(g *target, hasOriginal, hasRenamed sourceID, at int64) *target {
	if g.instance == "" { // only the instance connects the two label sets
		return nil
	}
	candidates := t.targets.byInstance[g.instance]
	for _, position := range candidates[max(0, len(candidates)-renamedCandidatesMax):] {
		other := &t.targets.list[position]
		p := other.presenceOf(hasRenamed)
		isScrapedThen := !holes.IsHole(p.first-at, other.interval()) && !holes.IsHole(at-p.lastGood, other.interval())
		if other == g || !isScrapedThen { // only a target that the other server had at that time can be the renamed one
			continue
		}
		if t.goesOnWith(other, hasOriginal, at) { // one server has both, as with two modules of a blackbox exporter
			continue
		}
		if other.names.isMostlyLike(&g.names) {
			return other
		}
	}
	return nil
}

// goesOnWith reports whether a source still has a target at the given time.
func (t *Table) goesOnWith(g *target, source sourceID, at int64) bool {
	p := g.presenceOf(source)
	if p.first > at { // it has discovered the target only later, or never
		return false
	}
	if p.lastScrape > at { // it has scraped the target since
		return true
	}
	// A server that restarts sends no stale marker for a target that it has lost, so an overdue scrape counts too.
	isDue := t.clock-t.Delay.Milliseconds() > p.newest()+g.interval()+p.took
	return !p.hasRemoved && !isDue
}

// judgeByRelation drops a standby's held sample that the current source is not supposed to have, because the series
// does not exist there or has other labels. For all other samples the outcome is undecided. next is the current
// source's next sample, or nil.
func (t *Table) judgeByRelation(r *row, h *held, next *wire.Reading) outcome {
	from := t.held.sourceOf(h)
	if from == t.current || h.kind == wire.StaleMarker || h.time <= r.last {
		return outcome{} // postponed samples, stale markers and samples out of order have rules of their own
	}
	why := t.findConfigDifference(r, h, next)
	if why == noReason {
		return outcome{}
	}
	if why == bucketsAreUnlike || next != nil { // the current source has this series too, so it must not be ended
		return drop(why)
	}
	// If this standby wrote the series last, no source will end it: the standby keeps sending it, and the current
	// source's stale marker is older than the fills. The same goes for the `up` = 0 that a former source has left of a
	// removed target. So a stale marker is written in the sample's place.
	if r.isLiveBy(from) && (r.has(isFilled) || why == failureOfExtra) {
		return outcome{endsInstead, why}
	}
	return drop(why)
}

// findConfigDifference returns the difference between the servers' configurations that explains a held sample, or
// noReason. It mostly reads the flags that judgeStandby has set on the sample's scrape. next is the current source's
// next sample, or nil.
func (t *Table) findConfigDifference(r *row, h *held, next *wire.Reading) reason {
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	if !r.has(isScraped) { // it has no scrape with flags, but still belongs to a target that may be renamed
		isOfTarget := g.hasScrapes() && !r.has(isRule|isAlert)
		if isOfTarget && t.relationOf(g, from, t.held.requests[h.request].scrapeTime) == renamed {
			return targetIsRenamed
		}
		return noReason
	}
	switch sc := g.find(from, h.time); {
	case sc == nil: // the table had no room for the scrape, or has forgotten it
		return noReason
	case sc.has(isRenamed):
		return targetIsRenamed
	case sc.has(isExtraFailure): // the standby may still be trying a target that was removed on purpose
		return failureOfExtra
	case next == nil && (r.has(isOnlyOfStandby) || g.isLeftOutAround(r, h.time, t.current)):
		// The current source scrapes the target without this series, as when its relabelling drops the metric.
		return seriesOnlyOfStandby
	case g.countsAsBucket(r) && sc.has(lacksBuckets): // one server writes le="1", and the other le="1.0"
		return bucketsAreUnlike
	}
	return noReason
}

// isLeftOutAround reports whether the current source's scrapes just before and after the given time are complete and do
// not contain the series. If so, the current source has not missed the series but does not have it, for example because
// relabelling drops it, and it must not be filled.
func (g *target) isLeftOutAround(r *row, at int64, current sourceID) bool {
	isOwn := func(sc *scrape) bool { return sc.source == current && isTakenAndGood(sc) }
	before := g.before(at+1, isOwn)
	after := g.after(at, isOwn)
	if before == nil || after == nil || holes.IsHole(after.time-before.time, g.interval()) {
		// The current source has missed a scrape there, so the series may just be missing with it.
		return false
	}
	isAbsent := r.last < before.time || !r.isLive()
	// Another endpoint's scrapes, or scrapes with a missing shard, would lack the series too.
	return isAbsent && !g.sharesUp() && g.isWhole(before) && g.isWhole(after)
}

// bucketsDiffer reports whether a standby has had a histogram bucket of the target that the current source does not
// have, later than 1.5 intervals before at. The target's buckets then get no fills, which would mix two sets of `le`
// values.
func (g *target) bucketsDiffer(at int64) bool {
	return !holes.IsHole(at-g.bucketsDifferAt, g.interval())
}

// getsNoFillsAsBucket reports whether a series is a bucket of a target whose buckets the servers name differently:
// Prometheus 2 writes le="1", and Prometheus 3 le="1.0".
func (g *target) getsNoFillsAsBucket(r *row, at int64) bool {
	return g.countsAsBucket(r) && g.bucketsDiffer(at)
}

// A target's classic buckets have ended once the log has custom buckets of more than scrapesWithoutBuckets later
// scrapes. Fewer may mean that a shard is late.
const scrapesWithoutBuckets = 4

// countsAsBucket reports whether a series is a classic bucket, or may be the other form of classic buckets in the log.
func (g *target) countsAsBucket(r *row) bool {
	return r.has(isBucket) || r.has(hasCustomBuckets) && g.bucketLoggedAt != never
}

// recordOnlyOfStandby records a sample of a series that the current source has been seen to leave out. If the series is
// a bucket, all buckets of its target get no fills around that time, because the table does not know which of them form
// one histogram.
func (g *target) recordOnlyOfStandby(r *row, at int64) {
	r.flags |= isOnlyOfStandby
	if r.has(isBucket) {
		g.bucketsDifferAt = max(g.bucketsDifferAt, at)
	}
}
