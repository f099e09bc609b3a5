package late

import (
	"cmp"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// Closed returns the parts of the gap that are no longer missing once the samples from Take are stored. The rest is
// left to `refill`, which can also read the current source.
func (c *Closer) Closed() []fsm.Period {
	own := c.findOwnTargets()
	for i := range c.series {
		if s := &c.series[i]; c.canKeepGapOpen(s) && !own[s.target] {
			c.recordMissingPeriod(s, forever)
		}
	}
	return holes.Closed(holes.Join(c.scraped.list, fsm.GapThreshold(c.gap.Interval)), c.lacking.list)
}

// canKeepGapOpen reports whether missing samples of s keep the gap open. Scrapes are stored only whole, so `up`
// represents all series of its target. In a group without `up`, every scraped series counts. A series without a target,
// such as a rule's result, never counts, and neither does one that the log lacks after the gap.
func (c *Closer) canKeepGapOpen(s *series) bool {
	if s.target == nil || !s.after.exists() {
		return false
	}
	return s.is(holes.Up) || !c.hasUp
}

// recordOutcome updates the scraped and the lacking periods, from which Closed is computed, after sample r was judged
// with the result why. A sample that is stored or not needed ends the time in which its series was missing. Any other
// objection lets that time continue.
func (c *Closer) recordOutcome(s *series, r wire.Reading, why objection) {
	if !c.canKeepGapOpen(s) {
		return
	}
	switch {
	case why == noObjection:
		c.scraped.add(fsm.Period{From: r.Time, To: r.Time}, c.gap.Interval)
	case why == notInGap:
		// The log already has this round, for example from fills of a target that only the standby scrapes.
	case why == counterWouldFall && s.target.isLocal:
		// Nearly every server scrapes itself, and no other server has those samples. That must not keep every gap open.
	default:
		if s.expectedSince == forever { // it began within the gap, and lacks from here on
			s.expectAfter(r)
		}
		return
	}
	c.recordMissingPeriod(s, r.Time)
	s.expectAfter(r)
}

// recordMissingPeriod records that s has no samples from s.expectedSince to until, if that is long enough to be a gap.
// s.expectedSince is the time after which the series should have been in every scrape. The period is clipped to the
// gap, and that part of the gap stays open.
func (c *Closer) recordMissingPeriod(s *series, until int64) {
	lack := fsm.Period{From: max(s.expectedSince, c.gap.From), To: min(until, c.gap.To)}
	interval := max(c.gap.Interval, int64(cmp.Or(s.loggedStep, s.step)))
	if lack.To-lack.From > fsm.GapThreshold(interval) {
		c.lacking.add(lack, 0)
	}
}

// findOwnTargets returns the targets that only the current source can scrape. If each server scrapes itself under its
// host name, each has exactly one target in that job that the other server does not have. No standby can supply such a
// target, so it does not keep the gap open.
func (c *Closer) findOwnTargets() map[*target]bool {
	onlyLogged := map[uint64][]*target{}
	onlyOfStandby := map[uint64]int{}
	for i := range c.series {
		s := &c.series[i]
		switch {
		case !s.is(holes.Up):
		case !s.isOfStandby() && s.after.exists():
			onlyLogged[s.target.job] = append(onlyLogged[s.target.job], s.target)
		case c.isOnlyScrapedByStandby(s):
			onlyOfStandby[s.target.job]++
		}
	}
	own := map[*target]bool{}
	for job, list := range onlyLogged {
		if len(list) == 1 && onlyOfStandby[job] == 1 {
			own[list[0]] = true
		}
	}
	return own
}

// isOnlyScrapedByStandby reports whether only the standby scrapes the target of this `up` series. The standby must have
// the series, and the log must have either no sample of it after the gap, or one with the timestamp of a standby's
// scrape. Such a sample was stored from the standby, so it does not show that the current source has the target.
func (c *Closer) isOnlyScrapedByStandby(up *series) bool {
	_, isFill := up.target.search(up.after.time)
	return up.isOfStandby() && (isFill || !up.after.exists())
}

// periodSet collects millions of periods, most of which overlap, in little memory.
type periodSet struct {
	list   []fsm.Period
	joined int // the length of the list when it was last joined
}

// add adds a period. Periods that are at most distance apart may be merged. The list is merged only when it has about
// doubled, which keeps the cost per period low.
func (set *periodSet) add(p fsm.Period, distance int64) {
	set.list = append(set.list, p)
	if len(set.list) > 2*set.joined+256 {
		set.list = holes.Join(set.list, distance)
		set.joined = len(set.list)
	}
}
