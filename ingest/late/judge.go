package late

import (
	"cmp"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// objection says why a standby's sample is not stored.
type objection uint8

const (
	noObjection      objection = iota
	notInGap                   // the log already has this round, or has no later sample of the series
	counterWouldFall           // in its own series, or in another one of its scrape
	neverReached               // it reports a failure that may be the standby's own
	shardIsMissing             // its scrape or its histogram is incomplete
	bucketsDiffer              // the servers name the buckets of its histogram differently
	notPlausible               // see holes.IsPlausible
	notResumed                 // a part of its scrape was examined before the log had its target after the gap
)

// judgeSample returns why a standby's sample must not be stored, or noObjection. It must be called after EndJudging. A
// scraped sample follows the verdict on its scrape, and a bucket also needs the rest of its histogram. A sample without
// a target is judged alone.
func (c *Closer) judgeSample(s *series, r wire.Reading, verdicts Verdicts) objection {
	// If the whole target has ended during the gap, the table of fills can store this sample in order.
	endsInGap := c.endsInGap(s)
	if !s.after.exists() && !endsInGap {
		if s.target != nil && s.target.resumed == never {
			verdicts[scrapeID{s.target.id, r.Time}] = notResumed
		}
		return notInGap
	}
	if reach := c.gap.Reach(); r.Time < reach.From || r.Time > reach.To {
		return notInGap
	}
	if endsInGap && r.Time == s.end {
		return noObjection
	}
	if s.target == nil {
		return s.judgeRuleResult(r, c.gap)
	}
	why := c.judgeScrape(s, r.Time, verdicts)
	if why == notInGap && s.lacksLastScrape() {
		why = c.judgeReplacement(s, r)
	}
	histogram := c.histograms[s.histogram]
	switch {
	case why != noObjection:
		return why
	case histogram.hasOtherBuckets:
		return bucketsDiffer
	case r.Time < histogram.completeFrom:
		return shardIsMissing
	}
	return noObjection
}

// endsInGap reports whether the standby has ended a series within the gap, while its target continues, as when
// kube-state-metrics stops listing a pod. Such a series follows the verdicts on its target's scrapes.
//
// The marker must precede the target's next scrape in the log. Otherwise the series would briefly exist together with
// its successor, such as the next version of build_info.
func (c *Closer) endsInGap(s *series) bool {
	if s.after.exists() || s.target == nil || s.target.resumed < c.gap.To {
		return false
	}
	return s.end > c.gap.From && s.end <= min(s.target.resumed, c.gap.Reach().To)
}

// lacksLastScrape reports whether the log has only a part of the target's last scrape before the gap, and this series
// is not in that part. That is usual if the outage began before all shards of the current source had sent the scrape.
func (s *series) lacksLastScrape() bool {
	return s.target.hasUp && s.wasLive && s.before.time < s.target.lastLogged
}

// judgeReplacement judges a standby's sample for a series that is missing from the log's last scrape of its target
// before the gap. The other series of the target do not need the standby's scrape of that round, but this series has a
// hole there. The sample may be stored if its scrape succeeded and is whole, and its own series has no objection.
func (c *Closer) judgeReplacement(s *series, r wire.Reading) objection {
	sc := c.scrapeAt(s.target, r.Time)
	switch {
	case sc.hasFailed, r.Kind != wire.Scraped, s.objectionTo(r, c.gap) != noObjection:
		return notInGap
	case !s.target.isWhole(sc):
		return shardIsMissing
	}
	return noObjection
}

// Verdicts remembers the final verdicts on the scrapes in one request. While the request waits for the rest of one
// scrape, other requests write their parts of its other scrapes. The next Closer must reach the same verdicts, even
// though the log may have changed.
type Verdicts map[scrapeID]objection

type scrapeID struct {
	target uint64
	time   int64
}

// Lasting returns the verdicts that later Closers need once their request is written; see Closer.Keep.
func (v Verdicts) Lasting() Verdicts {
	var lasting Verdicts
	for id, why := range v {
		if why == notResumed {
			if lasting == nil {
				lasting = Verdicts{}
			}
			lasting[id] = why
		}
	}
	return lasting
}

// Keep excludes the scrapes that a written request has left out because their target had not resumed. A slow job may
// have resumed since, and the other requests would store only the rest of these scrapes. It must precede Take.
func (c *Closer) Keep(lasting Verdicts) {
	for id := range lasting {
		if at, isKnown := c.index[id.target]; isKnown {
			c.scrapeAt(c.series[at].target, id.time).objection = notResumed
		}
	}
}

// judgeScrape returns the objection to the standby's scrape of s at a time. A verdict is final once it is in verdicts.
// A scrape that is merely incomplete is not recorded there, because its missing shard may still arrive.
func (c *Closer) judgeScrape(s *series, at int64, verdicts Verdicts) objection {
	id := scrapeID{s.target.id, at}
	if why, isKnown := verdicts[id]; isKnown && why != notResumed { // that one counts only through Keep
		return why
	}
	sc := c.scrapeAt(s.target, at)
	if sc.objection == noObjection && !s.target.isWhole(sc) {
		return shardIsMissing
	}
	verdicts[id] = sc.objection
	return sc.objection
}

// judgeRuleResult judges a sample that belongs to no scrape, such as the result of a recording rule. It is stored only
// if its series has a hole there, and its value lies between the log's values on both sides of the gap.
func (s *series) judgeRuleResult(r wire.Reading, gap *fsm.GapRecord) objection {
	if !s.hasRoomAt(r.Time, gap) {
		return notInGap
	}
	if !holes.IsPlausible(s.traits, r.Value, s.before.value, s.after.value) {
		return notPlausible
	}
	return noObjection
}

// objectionTo returns why sample r of this series must not be stored, or noObjection. An objection excludes the
// sample's whole scrape.
func (s *series) objectionTo(r wire.Reading, gap *fsm.GapRecord) objection {
	if !s.hasRoomAt(r.Time, gap) {
		return notInGap
	}
	if s.is(holes.Counter) && s.wouldDecrease(r) {
		return counterWouldFall
	}
	// A firewall may block the standby from a target that the current source reaches. The standby's `up` = 0 is then
	// not an outage of the target.
	isUpInLog := s.after.value != 0
	if r.Kind == wire.TargetDown && isUpInLog && !s.wasReached {
		return neverReached
	}
	return noObjection
}

// hasRoomAt reports whether the series has a hole at the gap, and at is in a different round than the log's samples on
// both sides.
func (s *series) hasRoomAt(at int64, gap *fsm.GapRecord) bool {
	interval := cmp.Or(int64(s.step), gap.Interval)
	before := s.before.time
	if !s.before.exists() {
		before = s.estimateLastBefore(gap, interval)
	}
	after := s.resumesAt(gap, interval)
	if !holes.IsHole(after-before, interval) { // a target with a long interval may have missed nothing
		return false
	}
	return !holes.IsSameRound(at-before, interval) && !holes.IsSameRound(after-at, interval)
}

// resumesAt returns the earliest time at which the series may have resumed after the gap.
//
// If a standby sends its backlog 17 minutes late, the log begins long after the gap, and the storage already has the
// samples before s.after. So s.after counts only if the log also has the series or its target before the gap, or if no
// earlier sample fits after the gap's end.
func (s *series) resumesAt(gap *fsm.GapRecord, interval int64) int64 {
	jitter := interval / 50
	logSpansGap := s.before.exists() || s.target != nil && s.target.lastLogged != 0
	if logSpansGap || s.after.time-gap.To < interval-jitter {
		return s.after.time
	}
	return gap.To
}

// estimateLastBefore estimates the time of the series' last sample before the gap, when the log no longer has that
// sample. A server keeps a target's offset across a restart, so the time is a whole number of intervals before the
// first scrape after the gap. For series without an `up`, it returns the start of the gap.
func (s *series) estimateLastBefore(gap *fsm.GapRecord, interval int64) int64 {
	if s.target == nil || !s.target.hasUp || s.after.time <= gap.From {
		return gap.From
	}
	step := cmp.Or(int64(s.target.step), interval)
	jitter := step / 20
	intervals := (s.after.time - gap.From - jitter + step - 1) / step
	return min(s.after.time-intervals*step, gap.From)
}
