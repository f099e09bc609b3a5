package absence

import (
	"slices"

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

// loss is a gap as it affects the series with one delay. With a delay of ten minutes, a gap from 10:00 to 10:15 loses
// the timestamps from 09:50 to 10:05.
type loss struct {
	gap      compare.Period
	delay    compare.Delay
	interval int64 // the group's longest scrape interval
	step     int64 // the longest distance between two samples of such a series
}

// newLoss returns a gap as it affects the series with this delay. interval is the group's longest scrape interval. The
// loss's step is the longest time between two samples of such a series.
func newLoss(gap compare.Period, delay compare.Delay, interval int64) loss {
	return loss{gap: gap, delay: delay, interval: interval, step: max(interval, delay.Blur())}
}

// isDelayed reports whether the loss concerns series whose timestamps lag behind their scrapes.
func (l loss) isDelayed() bool { return l.delay.Max > 0 }

// timestamps returns the timestamps that were scraped during the gap.
func (l loss) timestamps() compare.Period { return l.delay.Shift(l.gap) }

// withEdges returns the lost timestamps with the ragged edges on both ends. A verdict that sends a series covers this
// period.
func (l loss) withEdges() compare.Period { return l.timestamps().Widen(raggedEdge(l.step)) }

// withSides returns the lost timestamps and the gap, with both sides. A verdict that withholds a series covers this
// period.
func (l loss) withSides() compare.Period {
	return l.timestamps().Union(l.gap).Widen(sideLength(l.step))
}

// withRestart extends the loss to the end of the gap. Prometheus sends no sample whose timestamp is older than the
// start of its queue, so after a restart at 10:15 the timestamps from 10:05 to 10:15 are lost too.
func (l loss) withRestart() compare.Period {
	return l.timestamps().Union(l.gap).Widen(raggedEdge(l.step))
}

// hourBefore returns the hour before the lost timestamps, in which a series that stopped early is looked for.
func (l loss) hourBefore() compare.Period {
	return compare.Period{From: l.timestamps().From - compare.DelayMax, To: l.timestamps().From}
}

// firstScrapes returns the period in which a series that was lost in the gap should have its first samples again. It
// starts where the lost timestamps end. It extends past the end of the gap, because a server that has restarted sends
// no earlier timestamps.
func (l loss) firstScrapes() compare.Period {
	return compare.Period{From: l.timestamps().To, To: l.firstScrapesAfterRestart().To}
}

// firstScrapesAfterRestart returns where to look for a series to learn whether it has resumed after the gap. A server
// that has restarted skips samples with timestamps from before its start, so the period begins at the end of the gap.
// It is long enough for one sample of each series; l.step is the longest distance between two samples.
func (l loss) firstScrapesAfterRestart() compare.Period {
	return compare.Period{From: l.gap.To, To: l.gap.To + raggedEdge(l.step) + l.step}
}

// gapRecord holds what is known about a loss as a whole, and about the run that judges it.
type gapRecord struct {
	loss
	isUnattended bool
	isDismissed  bool // an operator has skipped or acknowledged the beginning of the gap

	hasSideBefore bool
	// hasRecoveredSeries is set if some series is missing before the gap and stored after it. In that case a shard was
	// stuck or a rule has changed, so series that are missing on the earlier side do not show that the later side's
	// filter already applied.
	hasRecoveredSeries bool
	// mayStillResume is set while the first timestamps after the gap have not been scraped yet.
	mayStillResume bool
}

// record describes what is stored of an absent series around one loss.
type record struct {
	*compare.Absence
	// isDoubtful is set if the absence reaches the loss or its sides, and the series is not stored at both edges.
	isDoubtful bool
	// isJudgedBySides is set if a series of the same family is doubtful. In that case, sides has one
	// entry per side, in time order.
	isJudgedBySides bool
	sides           []sideRecord

	// isResumed is set if the series is stored both in the hour before the loss and in the first scrapes
	// after it, and isBucketResumed if the same bucket of any target of its job is. They are read only
	// for a series that seems filtered.
	isResumed, isBucketResumed bool

	// These two are read only for a series that a restart may have affected, and only if the gap has both sides.
	isStoredBeforeLoss, isStoredAfterRestart bool
}

// sideRecord is what one side of a gap shows of a series.
type sideRecord struct {
	isStored       bool
	isLeftOut      bool // the series, its metric or most of its job is scraped there, and not stored
	isPartlyStored bool // some series of its metric are stored there, and others are left out
}

// isStoredOnAnySide reports whether the storage has the series on at least one side of the gap.
func (r *record) isStoredOnAnySide() bool {
	return slices.ContainsFunc(r.sides, func(s sideRecord) bool { return s.isStored })
}

// isStoredOnAllSides reports whether the storage has the series on every side that the gap has. It is true if the gap
// has no side.
func (r *record) isStoredOnAllSides() bool {
	return !slices.ContainsFunc(r.sides, func(s sideRecord) bool { return !s.isStored })
}

// family holds the records of all series of a classic histogram or summary, or the record of a single other series.
type family []*record

// has reports whether is returns true for any series of the family.
func (f family) has(is func(*record) bool) bool { return slices.ContainsFunc(f, is) }

func absencesOf(records []*record) []*compare.Absence {
	absences := make([]*compare.Absence, len(records))
	for i, r := range records {
		absences[i] = r.Absence
	}
	return absences
}
