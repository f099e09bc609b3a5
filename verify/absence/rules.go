package absence

import (
	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/verify/compare"
)

// This file contains the rules for a listed gap. They do no I/O, and depend only on the records.

// judgeFamily returns one verdict per record. A verdict is zero if the gap says nothing about that absence.
func (g *gapRecord) judgeFamily(f family) []compare.Verdict {
	whole := g.summarize(f)
	verdicts := make([]compare.Verdict, len(f))
	for i, r := range f {
		verdicts[i] = g.judge(r, whole.bySides[i], &whole)
	}
	return verdicts
}

// judge returns the verdict of the first rule that applies to an absent series: send its samples for the gap, withhold
// them, or zero if the gap says nothing about it. bySides is the result of reasonBySides for r, and whole describes the
// family of r.
func (g *gapRecord) judge(r *record, bySides compare.Reason, whole *summary) compare.Verdict {
	if whole.isSkippedByRestart && g.mayBeSkippedByRestart(r) {
		return compare.Verdict{Period: g.withRestart(), Kind: compare.Missing, Reason: compare.SkippedByRestart}
	}
	if !r.isJudgedBySides && g.isDelayed() && !r.isDoubtful {
		return g.send(compare.DelayedLoss)
	}
	if !r.isJudgedBySides {
		return compare.Verdict{}
	}

	// Suppose one shard is stuck from 09:55, and the others send until the gap starts at 10:00. A rule that dropped the
	// same series from 09:55 until some time within the gap would look the same, so only a manual refill may send them.
	hasStoppedEarly := g.hasStoppedEarly(r, bySides, whole)
	if hasStoppedEarly && g.isDismissed {
		return g.withhold(compare.Skipped, compare.DismissedGap)
	}
	if hasStoppedEarly && g.isUnattended {
		return g.withhold(compare.Absent, compare.StoppedEarly)
	}
	if hasStoppedEarly {
		return g.send(compare.StoppedEarly)
	}

	if isFilter(bySides) && g.mayStillResume && r.isStoredBeforeLoss {
		return g.withhold(compare.Absent, compare.NotResumedYet)
	}
	if isFilter(bySides) {
		return g.withhold(compare.LeftOut, bySides)
	}
	if bySides != compare.StoredBesideGap {
		return g.withhold(compare.Absent, bySides)
	}

	if !g.isUnattended {
		return g.send(bySides)
	}
	// Both servers may have come back with empty disks, and perhaps with different rules. There is then no evidence of
	// what was filtered before the gap.
	if !g.hasSideBefore {
		return g.withhold(compare.Absent, compare.NoSideBefore)
	}
	// The sides contain only part of such a histogram, so they cannot show which series would make it complete.
	if whole.hasOtherBuckets || whole.hasStoppedEarly && g.beginsBeforeEnd(r) {
		return g.withhold(compare.Absent, compare.PartialHistogram)
	}
	return g.send(bySides)
}

// send returns a verdict that lets a series be refilled in the loss and its ragged edges.
func (g *gapRecord) send(reason compare.Reason) compare.Verdict {
	return compare.Verdict{Period: g.withEdges(), Kind: compare.Missing, Reason: reason}
}

// withhold returns a verdict that keeps a series from being sent. It also covers the sides: if a refill wrote there,
// the next refill would find the series stored next to the gap.
func (g *gapRecord) withhold(kind compare.Kind, reason compare.Reason) compare.Verdict {
	return compare.Verdict{Period: g.withSides(), Kind: kind, Reason: reason}
}

// summary has what the rules need to know of a whole family.
type summary struct {
	bySides []compare.Reason // by record

	hasOtherBuckets    bool // the sides have the histogram with different buckets
	wouldSendSome      bool // by the sides alone, some of its series would be sent
	hasStoppedEarly    bool // some of its series stopped early
	isSkippedByRestart bool // all series that a restart may have affected are stored before the loss and after the gap
}

// summarize judges each series of a family by the sides alone (bySides), and collects what the rules need to treat a
// histogram as a whole:
//
//   - hasOtherBuckets: the sides have the histogram with different buckets.
//   - wouldSendSome: by the sides alone, this run would send some of its series for the gap.
//   - hasStoppedEarly: some of its series seem filtered, but resume after the gap.
//   - isSkippedByRestart: every delayed series that a server's restart may have affected is stored before the loss and
//     after the gap, and so is wanted.
func (g *gapRecord) summarize(f family) summary {
	s := summary{bySides: make([]compare.Reason, len(f))}
	for i, r := range f {
		s.bySides[i] = g.reasonBySides(r, f)
		s.hasOtherBuckets = s.hasOtherBuckets || s.bySides[i] == compare.OtherBuckets
		s.wouldSendSome = s.wouldSendSome || s.bySides[i] == compare.StoredBesideGap && g.beginsBeforeEnd(r)
	}
	if g.isUnattended && (!g.hasSideBefore || s.hasOtherBuckets) {
		s.wouldSendSome = false
	}
	for i, r := range f {
		s.hasStoppedEarly = s.hasStoppedEarly || g.hasStoppedEarly(r, s.bySides[i], &s)
	}
	s.isSkippedByRestart = !f.has(func(r *record) bool {
		return g.mayBeSkippedByRestart(r) && !(r.isStoredBeforeLoss && r.isStoredAfterRestart)
	})
	return s
}

// reasonBySides returns what the sides alone show of a series. It is empty if they do not judge it. StoredBesideGap
// means that nothing speaks against sending the series. The other reasons say that a filter drops it or may drop it,
// that its histogram is stored with other buckets, or that the gap has no side.
func (g *gapRecord) reasonBySides(r *record, f family) compare.Reason {
	if !r.isJudgedBySides {
		return ""
	}
	if len(r.sides) == 0 {
		return compare.NoSide
	}
	for i, side := range r.sides {
		if side.isStored {
			continue
		}
		if side.isLeftOut {
			return compare.Filtered
		}
		if !f.has(func(member *record) bool { return g.mayBeFiltered(member, i, r.sides[0].isStored) }) {
			continue
		}
		if f.has(func(member *record) bool { return member.sides[i].isStored }) {
			return compare.OtherBuckets
		}
		return compare.PartlyFiltered
	}
	if r.Series.Own.Has(model.BucketLabel) && !r.isStoredOnAnySide() && f.has((*record).isStoredOnAnySide) {
		return compare.OtherBuckets
	}
	return compare.StoredBesideGap
}

// isFilter reports whether a reason means that a filter drops the series, or may drop it.
func isFilter(reason compare.Reason) bool {
	return reason == compare.Filtered || reason == compare.PartlyFiltered
}

// mayBeFiltered reports whether r may be dropped by a filter that keeps only some series of its metric, such as those
// of some namespaces. That is possible if r.sides[side] shows such a filter, and r is not stored on that side.
//
// If a pod starts within the gap, nothing shows whether it would pass the filter. If a pod ends within the gap, it is
// known to pass only if it is stored on the first side (isStoredBefore), and the filter already applied there. With
// g.hasRecoveredSeries, the two sides may have had different filters, so the first side proves nothing.
func (g *gapRecord) mayBeFiltered(r *record, side int, isStoredBefore bool) bool {
	if r.sides[side].isStored || !r.sides[side].isPartlyStored {
		return false
	}
	isKnownToPass := isStoredBefore && r.sides[0].isPartlyStored && !g.hasRecoveredSeries
	return !isKnownToPass
}

// hasStoppedEarly reports whether a series that seems filtered (bySides) may instead have been stopped by a stuck
// shard: it is stored in the hour before the loss, and again right after the gap (isResumed). A pod that ends within
// the gap cannot resume. So if the rest of its histogram would be sent (wouldSendSome), it is enough that the same
// bucket of the job's other pods has resumed.
func (g *gapRecord) hasStoppedEarly(r *record, bySides compare.Reason, whole *summary) bool {
	return isFilter(bySides) && g.beginsBeforeEnd(r) && (r.isResumed || r.isBucketResumed && whole.wouldSendSome)
}

// beginsBeforeEnd reports whether the samples that r lacks begin before the gap ends, and not only on the side after
// it.
func (g *gapRecord) beginsBeforeEnd(r *record) bool { return r.Lacking.From < g.gap.To }

// mayBeSkippedByRestart reports whether r is a delayed series that may have lost more than the gap's own timestamps. A
// server that restarted at the end of the gap has not sent the timestamps between the end of the loss and the end of
// the gap, because they are older than its start. This may concern a series that is missing such timestamps, and any
// that the sides must judge.
func (g *gapRecord) mayBeSkippedByRestart(r *record) bool {
	afterLoss := compare.Period{From: g.timestamps().To, To: g.gap.To}
	return g.isDelayed() && (r.isJudgedBySides || r.Lacking.Overlaps(afterLoss))
}
