package late

import (
	"cmp"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// objection says why a standby's sample is not stored.
type objection uint8

const (
	noObjection      objection = iota
	notInGap                   // the log has its round, or does not continue its series
	counterWouldFall           // in its own series, or in another one of its scrape
	neverReached               // it reports a failure that may be the standby's own
	shardIsMissing             // its scrape or its histogram has not come whole
	bucketsDiffer              // the servers name the buckets of its histogram differently
	notPlausible               // see holes.IsPlausible
)

// judgeSample is the rule for one sample of the standby, once all scrapes have their verdicts.
func (c *Closer) judgeSample(s *series, r wire.Reading, verdicts Verdicts) objection {
	// If the log has no later sample, as for a pod that ended in the gap, the table of fills can store this one in order.
	if !s.after.exists() {
		return notInGap
	}
	if reach := c.gap.Reach(); r.Time < reach.From || r.Time > reach.To {
		return notInGap
	}
	if s.target == nil {
		return s.judgeRuleResult(r, c.gap)
	}
	why := c.judgeScrape(s, r.Time, verdicts)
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

// Verdicts has the final verdicts on the scrapes of one request. While the request waits for the rest of one scrape, other
// requests write their part of the others. The next Closer must agree with that, although the log may have moved on.
type Verdicts map[scrapeID]objection

type scrapeID struct {
	target uint64
	time   int64
}

func (c *Closer) judgeScrape(s *series, at int64, verdicts Verdicts) objection {
	id := scrapeID{s.target.id, at}
	if why, isFinal := verdicts[id]; isFinal {
		return why
	}
	sc := c.scrapeAt(s.target, at)
	if sc.objection == noObjection && !s.target.isWhole(sc) {
		return shardIsMissing
	}
	verdicts[id] = sc.objection
	return sc.objection
}

func (s *series) judgeRuleResult(r wire.Reading, gap *fsm.GapRecord) objection {
	if !s.hasRoomAt(r.Time, gap) {
		return notInGap
	}
	if !holes.IsPlausible(s.traits, r.Value, s.before.value, s.after.value) {
		return notPlausible
	}
	return noObjection
}

// objectionTo says what a series has against one of its samples. That keeps the sample's whole scrape out.
func (s *series) objectionTo(r wire.Reading, gap *fsm.GapRecord) objection {
	if !s.hasRoomAt(r.Time, gap) {
		return notInGap
	}
	if s.is(holes.Counter) && s.wouldFall(r) {
		return counterWouldFall
	}
	// A firewall may keep the standby from a target that the current source reaches. Its `up` = 0 is then no outage.
	isUpInLog := s.after.value != 0
	if r.Kind == wire.TargetDown && isUpInLog && !s.wasReached {
		return neverReached
	}
	return noObjection
}

// hasRoomAt says whether a time is in another round than the log's samples on both sides.
func (s *series) hasRoomAt(at int64, gap *fsm.GapRecord) bool {
	interval := cmp.Or(int64(s.step), gap.Interval)
	before := s.before.time
	if !s.before.exists() {
		before = s.estimateLastBefore(gap, interval)
	}
	if !holes.IsHole(s.after.time-before, interval) { // a target with a long interval may have missed nothing
		return false
	}
	return !holes.IsSameRound(at-before, interval) && !holes.IsSameRound(s.after.time-at, interval)
}

// estimateLastBefore returns the time of the series' last sample before a gap, which the log no longer has. A server keeps
// the offset of a target across a restart, so that is a whole number of intervals before its first scrape after the gap.
// For other series, the beginning of the gap stands for it.
func (s *series) estimateLastBefore(gap *fsm.GapRecord, interval int64) int64 {
	if s.target == nil || !s.target.hasUp || s.after.time <= gap.From {
		return gap.From
	}
	step := cmp.Or(int64(s.target.step), interval)
	jitter := step / 20
	intervals := (s.after.time - gap.From - jitter + step - 1) / step
	return min(s.after.time-intervals*step, gap.From)
}
