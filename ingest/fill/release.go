package fill

import (
	"cmp"
	"slices"
	"time"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// releaseMax is about the largest number of fills that one call of Release returns.
	releaseMax = 20_000
	// RetryTime is how much longer a sample is held if a shard of a source is late. Prometheus repeats a request after 30 s.
	RetryTime = 70 * time.Second
)

// Horizon holds the sample times up to which the current source has sent everything that it has.
type Horizon struct {
	Usual   int64 // except for a shard that must retry
	Retried int64 // RetryTime earlier
}

// Release decides about the held samples for which the current source is overdue. If isDone is false, the caller should
// write the fills, if there are any, and call again. The list is valid until the next call of the table. It sweeps over
// the rows in limited steps, and sweepAt remembers where to continue.
func (t *Table) Release(horizon Horizon) (fills []Fill, isDone bool) {
	t.beginFills()
	t.freeOwn()
	if t.sweepAt == 0 || t.own.hasEvidence { // once per sweep, and whenever a scrape has new evidence
		t.settlePostponed()
	}
	on := occasion{upTo: forever, horizon: &horizon}
	judgesAll := t.holdsUndelayed() // an unrelated source's samples are written without waiting
	if !judgesAll && !t.mayHaveDueSamples(horizon) {
		t.sweepAt = len(t.rows) // the usual case, which needs no pass over the rows
	}
	for until := t.sweepAt + rowsPerStep; t.sweepAt < len(t.rows) && t.held.count > 0; t.sweepAt++ {
		if len(t.fills) >= releaseMax || t.sweepAt == until { // let the caller write the fills, and handle requests
			return t.fills, false
		}
		for r := &t.rows[t.sweepAt]; r.held != 0; {
			if !judgesAll && !t.mayHaveDueSamplesOf(t.targetOf(r), horizon) {
				break
			}
			isRemoved := t.settleOldest(r, &on)
			if !isRemoved { // the later samples wait behind it
				break
			}
		}
	}
	t.sweepAt = 0
	return t.fills, true
}

// delay describes how late the current source is with the scrape that corresponds to a held sample.
type delay struct {
	due           int64 // the current source should have sent the scrapes for samples up to this time
	overdueBy     int64 // by how much the sample's request is past that; negative if it is not
	interval      int64
	shardMayRetry bool // a request that has timed out may still be repeated, so the sample can wait for it
}

// delayOf returns how late the current source is with its counterpart of a held sample. The delay is measured from the
// time at which the sample's request was scraped, because an exporter may set the sample's own timestamp.
func (t *Table) delayOf(r *row, h *held, horizon Horizon) delay {
	g := t.targetOf(r)
	g.reviewUnknownInterval(t.clock)
	d := delay{interval: g.interval()}
	if !g.hasScrapes() { // without `up`, each series has an interval of its own
		d.interval = g.usualIntervalOf(r)
	}
	d.due = horizon.dueUpTo(d.interval)
	d.overdueBy = d.due - t.held.requests[h.request].scrapeTime
	if t.hasExpiredPostponed(r) {
		// A postponed sample of this series has waited for minutes, as when both servers have stopped and the horizon
		// stands still. It must be written, so all samples before it count as long overdue.
		d.overdueBy = d.due - never
	}
	d.shardMayRetry = d.overdueBy < horizon.Usual-horizon.Retried+d.interval
	return d
}

// judgeAtHorizon decides, during Release, whether the oldest held sample of a series is written, dropped or keeps
// waiting. Most samples wait until they are due, and then follow the verdict on their scrape. As side effects, it may
// move the series to another target, and give that scrape its verdict.
func (t *Table) judgeAtHorizon(r *row, h *held, horizon Horizon) outcome {
	switch from := t.held.sourceOf(h); {
	case t.isAddressOfCurrent(from): // it is the current source's own, and only has to be in order
		return either(h.time > r.last, isOfSameServer, logIsAhead)
	case r.has(isRule|isAlert) && t.mayBeStarting(from): // a replica that starts sends rules before any `up`
		return wait(mayBeReplica)
	case t.hasNoReplica(from) && !r.has(isOfCurrent): // no other source will send the series
		return either(h.time > r.last, sourceHasNoReplica, logIsAhead)
	}
	d := t.delayOf(r, h, horizon)
	if o := t.judgeDelay(r, h, d); o.isDecided() { // it is not due, or its source's role is not known
		return o
	}
	sc := t.placeHeld(r, h)
	if sc == nil { // such as a rule's result, or a sample with the exporter's timestamp
		return t.judgeWithoutScrape(r, h, d)
	}
	if sc.verdict == open {
		if d.shardMayRetry && t.lacksEvidence(r, sc, d) { // a verdict is final, so it waits while that is possible
			return wait(evidenceMayCome)
		}
		t.judgeBefore(t.targetOf(r), h.time+1)
	}
	return t.judgeOverdue(r, h, sc, d)
}

// judgeDelay makes a held sample wait while the current source may still send its own sample, and while it is not known
// whether a new standby is a replica. Otherwise it leaves the decision to the next rule.
func (t *Table) judgeDelay(r *row, h *held, d delay) outcome {
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	sc := g.find(from, h.time)
	// A series in a late shard of the standby need not wait again if the rest of its scrape has been judged.
	hasVerdict := sc != nil && sc.verdict != open
	followsOtherShards := hasVerdict && (h.time <= d.due || t.isMarkerBehindFills(g, sc, h))
	if d.overdueBy < 0 && !followsOtherShards { // the current source's own sample may still come in time
		return wait(notDue)
	}
	isTooEarlyToTell := t.roleOf(from) == Undecided
	if isTooEarlyToTell && t.hasWaitedInVain(from, d) { // its source has sent a backlog, and then stopped
		return drop(sourceNeverCaughtUp)
	}
	// In a group without `up`, determining the role takes a minute. A target that the current source lacks need not
	// wait that long: it is filled whatever the role is, unless the rules for a replica would drop the sample.
	if isTooEarlyToTell && (t.HasTargets() || !t.isTargetLacked(r, h) || t.judgeOrder(r, h).isDecided()) {
		return wait(mayBeReplica)
	}
	return outcome{}
}

// placeHeld returns the scrape of a held sample, or nil if the series is not a scraped one or the scrape is unknown. A
// series that is not yet known to be scraped is first matched against the targets' scrape times again, and may move to
// another target, because its `up` may have arrived since the sample was held.
func (t *Table) placeHeld(r *row, h *held) *scrape {
	from := t.held.sourceOf(h)
	if !r.has(isScraped) {
		t.placeByTime(r, moment{h.time, from})
	}
	g := t.targetOf(r)
	sc := g.find(from, h.time)
	if !r.has(isScraped) && sc != nil {
		t.classify(r, from, sc, h.reading().Sample)
	}
	if !r.has(isScraped) {
		return nil
	}
	return sc
}

// lacksEvidence reports whether samples that affect the verdict on a scrape may still arrive.
func (t *Table) lacksEvidence(r *row, sc *scrape, d delay) bool {
	if sc.source == t.current { // a failure waits an interval for the standby's next scrape, and for its own `up`
		return d.overdueBy < d.interval || sc.state == unknown
	}
	// A standby's scrape waits for its missing shards, for the current source's first `up`, or for the standby's next
	// scrape, which shows whether the target is gone.
	g := t.targetOf(r)
	return g.mayBecomeWhole(sc) || g.awaitsFirstUp(sc, t.current) || g.awaitsNextScrape(sc, t.current)
}

// judgeOverdue decides about a held sample that is due, after its scrape has been judged.
func (t *Table) judgeOverdue(r *row, h *held, sc *scrape, d delay) outcome {
	mayWait := d.shardMayRetry && !t.isGone(r) // no retry brings a series that a whole scrape has lacked
	mayBeFill := sc.source != t.current && !sc.has(isRenamed) && !r.has(isOnlyOfStandby)
	if mayWait && mayBeFill {
		if t.hasLateShard(r, sc) { // a fill would put the retried sample out of order
			return wait(shardIsLate)
		}
		if t.mayProveGauge(r, h, sc) { // its lower value can be stored if the series turns out to be a gauge
			return wait(mayBeGaugeSpike)
		}
	}
	o := t.judgeHeld(r, h, nil)
	isDroppedMarker := o.action == isDropped && h.kind == wire.StaleMarker
	if !isDroppedMarker || t.judgeEnd(r, h, sc, nil) != trueUnlessContinued {
		return o
	}
	// This is a standby's marker from a skipped scrape, and nothing has continued its series so far.
	if mayWait && !r.isLiveBy(sc.source) {
		// The source that wrote the series may yet continue it. Or its own marker may come, and would end all buckets
		// together, as when a pod is replaced and the standby learns of it first.
		return wait(seriesMayGoOn)
	}
	return write(endsSeries) // the current source sends none, as when the series ended during its restart
}

// awaitsFirstUp reports whether the current source has sent series of a target around a scrape, but no `up` yet. The
// current source may then have this round in a shard that is late, so the standby's scrape must not be filled yet.
func (g *target) awaitsFirstUp(sc *scrape, current sourceID) bool {
	hasSentOnlySeries := g.presenceOf(current).newest() == never && g.currentSentUpTo >= sc.time-g.interval()
	return hasSentOnlySeries && g.before(sc.time, isTaken) == nil
}

// hasLateShard reports whether a series is missing from another source's taken scrape before or near the standby's
// scrape held, and its sample is probably still on its way. The standby's sample should then wait.
//
// Suppose that one request of the current source has timed out, and is retried after 30 s. Its series have no hole, and
// a fill would make their retried samples out of order.
func (t *Table) hasLateShard(r *row, held *scrape) bool {
	g := t.targetOf(r)
	var until int64
	switch {
	case held.verdict == taken: // the fill would overtake the samples of earlier scrapes
		until = held.time
	case held.state == good: // it could replace the lost part of the next scrape too
		until = held.time + g.interval()
	default: // its markers end only what all later scrapes lack
		until = forever
	}
	from := r.last + 1
	if r.last == never { // a new series may be in the part of a scrape that has not come
		from = held.time - g.interval()
	}
	for i := g.search(from); i < len(g.scrapes) && g.scrapes[i].time < until; i++ {
		sc := &g.scrapes[i]
		if sc.has(isReal) && sc.source != held.source && t.awaitsSampleOf(sc, r) {
			return true
		}
	}
	return false
}

// awaitsSampleOf reports whether a series is missing from the taken scrape sc, and is probably in a request that has not
// arrived yet. That is assumed for a good scrape if the series is live or the scrape is incomplete.
func (t *Table) awaitsSampleOf(sc *scrape, r *row) bool {
	if !t.isMissingFrom(r, sc) {
		return false
	}
	if sc.state != good { // a failed scrape has a stale marker for each series that its source had
		return r.isLiveBy(sc.source)
	}
	// A live series should be in each good scrape. A new one may be in the part that has not arrived.
	return r.isLive() || !t.targetOf(r).isWhole(sc)
}

// judgeWithoutScrape decides about a held sample that is due, in a series with its own times. Such a series has no
// verdict to follow, and is filled only while the current source lacks its whole target.
func (t *Table) judgeWithoutScrape(r *row, h *held, d delay) outcome {
	from := t.held.sourceOf(h)
	if o := t.judgeByRelation(r, h, nil); o.isDecided() { // the current source has the target under other labels
		return o
	}
	o := drop(targetIsNotLacked)
	switch {
	case h.kind == wire.StaleMarker && r.lastBy == from: // the source that wrote the series last must end it too
		o = write(endsSeries)
	case from == t.current: // nothing has replaced this postponed sample
		o = write(failureIsTrue)
	case t.isTargetLacked(r, h):
		o = write(targetIsLacked)
	}
	if o.action == isWritten { // unless it would be out of order, or make a counter fall
		o = cmp.Or(t.judgeOrder(r, h), o)
	}
	if o.action == isDropped && d.shardMayRetry && r.isLiveBy(t.current) {
		return wait(seriesMayGoOn) // the current source's next sample may still show that it fits into a hole
	}
	return o
}

// isTargetLacked reports whether the current source lacks the whole target of a held sample that belongs to no scrape,
// so that the sample should be filled. cAdvisor, for example, sets its own timestamps, so its series cannot follow a
// verdict.
func (t *Table) isTargetLacked(r *row, h *held) bool {
	g := t.targetOf(r)
	from := t.held.sourceOf(h)
	switch {
	case t.isUnrelated(from) && !r.has(isOfCurrent): // all of an unrelated source is stored, even its rules
		return t.continuesSeries(r, h)
	case r.has(isRule | isAlert): // a replica's rules are not filled with a target
		return false
	case !g.hasScrapes():
		// Relabelling has dropped the target's `up`, or a label of the target has put its series into another group.
		isSilent := !holes.IsSameRound(h.time-g.currentSentUpTo, g.usualIntervalOf(r))
		return g.isNamed && isSilent && t.continuesSeries(r, h)
	case t.staysExtra(g, from, t.held.requests[h.request].scrapeTime): // only standbys have the target
		return t.continuesSeries(r, h)
	case r.has(isBucket): // it is not known whether the other buckets have arrived
		return false
	}
	// Both have the target. The series is filled along with this standby's scrapes, until the current source is back.
	last := g.before(forever, isTakenAndGood)
	isBeingFilled := last != nil && last.source == from
	return isBeingFilled && g.nextOfCurrent(h.time-g.interval()/2, t.current) == forever
}

// staysExtra reports whether only standbys have a target at the given time, and the current source does not start
// scraping it in that round. The target is then not merely a new one that the standby has discovered first.
func (t *Table) staysExtra(g *target, standby sourceID, at int64) bool {
	own := g.presenceOf(t.current)
	return t.relationOf(g, standby, at) == extra && (own.first <= at || holes.IsHole(own.first-at, g.interval()))
}

// continuesSeries reports whether to write a held sample of a series that only standbys have and that follows no
// scrape's verdict. The series stays with one standby for as long as that standby sends it, so two standbys are
// deduplicated and their values are not mixed.
func (t *Table) continuesSeries(r *row, h *held) bool {
	if !r.isLive() || r.lastBy == t.held.sourceOf(h) { // no other standby is writing the series
		return true
	}
	if t.held.contains(r, forever, func(other *held) bool { return t.held.sourceOf(other) == r.lastBy }) {
		return false // the standby that writes it is still sending it
	}
	// That one has stopped. This one takes over with its next round, or ends the series.
	return !holes.IsSameRound(h.time-r.last, t.targetOf(r).intervalOf(r)) || h.kind == wire.StaleMarker
}

// A healthy standby scrapes some targets nearly half an interval before the current source. With two million series,
// hundreds of thousands of its samples are held at any moment, and none becomes due. The code below tells Release which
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
