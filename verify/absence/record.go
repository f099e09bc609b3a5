package absence

import (
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
)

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
