package absence

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/fetch"
)

// A shard is stuck from 09:55, and the others send until 10:00, where the gap begins. The side before the gap lacks that
// shard's series, just as if a rule had dropped them from 09:55 until some time within the gap.

func firstScrapesAfter(gap compare.Period, interval int64) compare.Period {
	return compare.Period{From: gap.To, To: gap.To + raggedEdge(interval) + interval}
}

// edges are the periods in which the storage has a series that it lacks because of a gap.
type edges struct {
	gap    compare.Period
	before compare.Period // the hour before the loss
	after  compare.Period // the first scrapes after it
}

// edgesOf returns those of the series with a delay. They resume at the end of their loss or, if their server has restarted,
// with the timestamps that follow the gap.
func edgesOf(gap compare.Period, delay compare.Delay, interval int64) edges {
	lost := delay.Shift(gap)
	return edges{
		gap:    gap,
		before: compare.Period{From: lost.From - compare.DelayMax, To: lost.From},
		after:  firstScrapesAfter(lost, interval).Union(firstScrapesAfter(gap, interval)),
	}
}

// findResumed returns the absences whose series is stored at both edges, each with the time of its last sample at the first.
func (l *listedGaps) findResumed(ctx context.Context, e edges, absences []*compare.Absence) (map[*compare.Absence]int64, error) {
	after, err := queryLast(ctx, l.reader, e.after, seriesOf(absences))
	if err != nil {
		return nil, err
	}
	absences = slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return after[a.Series.Labels.Hash()] == nil })
	stored, err := l.reader.QueryStored(ctx, fetch.Query{Period: e.before, IsNarrow: true}, seriesOf(absences))
	before, resumed := compare.ByLabels(stored), map[*compare.Absence]int64{}
	for _, a := range absences {
		if samples := before[a.Series.Labels.Hash()]; len(samples) > 0 {
			resumed[a] = samples[len(samples)-1].T
		}
	}
	return resumed, err
}

// kindOfEarlyLoss returns what the minutes are by which a loss begins before its gap. An operator who does without the gap
// does without them too.
func (l *listedGaps) kindOfEarlyLoss(gap compare.Period) compare.Kind {
	if slices.ContainsFunc(l.Skipped, func(p compare.Period) bool { return p.Has(gap.From) }) {
		return compare.Skipped
	}
	return compare.Missing
}

// reviseLeftOut makes a finding of each series that seems left out, and resumes with the gap's end. Only a person can
// know that no rule has dropped it, so an unattended run does not send it.
func (l *listedGaps) reviseLeftOut(
	ctx context.Context, e edges, finding compare.Kind, kinds map[*compare.Absence]compare.Kind,
) error {
	var excused []*compare.Absence
	for a, kind := range kinds {
		if kind == compare.LeftOut && a.Lacking.From < e.gap.To {
			excused = append(excused, a)
		}
	}
	resumed, err := l.findResumed(ctx, e, excused)
	if err != nil || len(excused) == 0 {
		return err
	}
	inGap := slices.DeleteFunc(slices.Collect(maps.Keys(kinds)), func(a *compare.Absence) bool { return a.Lacking.From >= e.gap.To })
	for _, together := range compare.GroupBy(inGap, histogramOrSeries) {
		isResumed := false
		isDue := slices.ContainsFunc(together, func(a *compare.Absence) bool { return kinds[a] == compare.Missing })
		for _, a := range together {
			if kinds[a] != compare.LeftOut {
				continue
			}
			isLost := resumed[a] != 0
			if !isLost && isDue && a.Series.Histogram() != 0 {
				if isLost, err = l.isBucketResumed(ctx, e, a); err != nil {
					return err
				}
			}
			if isLost {
				kinds[a] = finding
				isResumed = true
			}
		}
		if isResumed { // the side has only a part of such a histogram, and cannot say what is whole
			l.leaveToPerson(together, kinds)
		}
	}
	return nil
}

// isBucketResumed is for a pod that ends within the gap, and whose histogram would be sent without the stuck shard's
// buckets. The same bucket of the job's other pods stands for its own, also if the server comes back as Prometheus 3 and
// spells it anew.
func (l *listedGaps) isBucketResumed(ctx context.Context, e edges, a *compare.Absence) (bool, error) {
	b := labels.NewBuilder(l.jobs.labelsOfJob(a))
	for _, name := range append([]string{model.MetricNameLabel}, boundLabels...) {
		b.Set(name, a.Series.Labels.Get(name))
	}
	bucket := b.Labels()
	key := bucketOfGap{bucket.Hash(), e}
	l.mu.Lock()
	defer l.mu.Unlock()
	if isResumed, isKnown := l.resumedBuckets[key]; isKnown {
		return isResumed, nil
	}
	isResumed, spelled := true, []labels.Labels{bucket, spellAsPrometheus3(bucket)}
	for _, p := range []compare.Period{e.after, e.before} {
		found, err := l.reader.Query(ctx, fetch.Query{Form: fetch.Metrics, Period: p, Series: spelled, IsNarrow: true})
		if err != nil && !fetch.IsLimit(err) {
			return false, err
		}
		isResumed = isResumed && (len(found) > 0 || err != nil)
	}
	l.resumedBuckets[key] = isResumed
	return isResumed, nil
}

type bucketOfGap struct {
	labels uint64
	edges  edges
}

// hasLackEnded says whether a series is lacking at the end of the side before a gap, and stored on the side after it. It
// asks for a few series of each metric, because those of one metric may all end within the gap. The caller holds mu.
func (l *listedGaps) hasLackEnded(ctx context.Context, gap compare.Period) (bool, error) {
	if hasEnded, isKnown := l.endedLacks[gap]; isKnown {
		return hasEnded, nil
	}
	before, after := l.sides[gap][0], l.sides[gap][1]
	end := before.at(compare.Period{From: max(before.From, before.To-2*before.interval), To: before.To})
	var witnesses []compare.Series
	counts := map[compare.JobMetric]int{}
	err := end.scan(ctx, func(series compare.Series) {
		isSteady := len(series.Samples) > 1 && series.Delay.Max == 0
		if isSteady && counts[series.JobMetric()] < witnessesMax && len(witnesses) < surveyBatch {
			counts[series.JobMetric()]++
			witnesses = append(witnesses, series)
		}
	}, fetch.HasName)
	if err != nil {
		return false, err
	}
	stored, err := queryLast(ctx, l.reader, end.Period, witnesses)
	if err != nil {
		return false, err
	}
	lacking := slices.DeleteFunc(witnesses, func(s compare.Series) bool { return stored[s.Labels.Hash()] != nil })
	if stored, err = queryLast(ctx, l.reader, after.Period, lacking); err != nil {
		return false, err
	}
	l.endedLacks[gap] = len(stored) > 0
	return len(stored) > 0, nil
}

// decideUnrelated keeps a refill to the period that was asked for. Before it, a series gets only what was scraped within
// it, and the beginning of a hole that lasts into the named gap.
func (l *listedGaps) decideUnrelated(
	ctx context.Context, absences []*compare.Absence, judged compare.Period, interval int64, out verdicts,
) error {
	earlier := slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return a.Lacking.From >= l.Asked.From })
	starts, err := l.findLossStarts(ctx, earlier, interval)
	if err != nil || judged.From >= l.Asked.From {
		return err
	}
	for _, a := range earlier {
		before := compare.Period{To: cmp.Or(starts[a], l.Asked.From)}
		for _, p := range compare.Subtract([]compare.Period{before}, []compare.Period{a.Series.Delay.Shift(l.Asked)}) {
			out.add(a, p, compare.Unrelated)
		}
	}
	return nil
}

// findLossStarts returns from when to refill the series whose hole lasts into the named gap.
func (l *listedGaps) findLossStarts(
	ctx context.Context, absences []*compare.Absence, interval int64,
) (map[*compare.Absence]int64, error) {
	if !l.Asked.Has(l.Named.From - compare.ShardsApart) { // no gap is named, or --since leaves its beginning out
		return nil, nil
	}
	starts := map[*compare.Absence]int64{}
	for _, alike := range compare.GroupBy(absences, delayOf) {
		delay := delayOf(alike[0])
		step := max(interval, delay.Blur())
		resumed, err := l.findResumed(ctx, edgesOf(l.Named, compare.Delay{}, step), alike)
		if err != nil {
			return nil, err
		}
		for a, start := range resumed {
			if l.IsUnattended { // the sides explain nothing beyond themselves, and those of a delayed series lie earlier
				start = max(start, delay.Shift(l.Named).From-lookLength(step))
			}
			starts[a] = min(start, l.Asked.From)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, start := range starts {
		l.earliestLoss = min(cmp.Or(l.earliestLoss, start), start)
	}
	return starts, nil
}
