package absence

import (
	"cmp"
	"context"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/fetch"
)

// A shard is stuck from 09:55, and the others send until 10:00, where the gap begins. The side before the gap lacks that
// shard's series, just as if a rule had dropped them from 09:55 until some time within the gap.

// findResumed returns the absences whose series is stored in the first scrapes after a gap and in the hour before it, each
// with the time of its last sample in that hour.
func (l *listedGaps) findResumed(
	ctx context.Context, gap compare.Period, absences []*compare.Absence, interval int64,
) (map[*compare.Absence]int64, error) {
	first := compare.Period{From: gap.To, To: gap.To + raggedEdge(interval) + interval}
	after, err := queryLast(ctx, l.reader, first, seriesOf(absences))
	if err != nil {
		return nil, err
	}
	absences = slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return after[a.Series.Labels.Hash()] == nil })
	hour := compare.Period{From: gap.From - compare.DelayMax, To: gap.From}
	stored, err := l.reader.QueryStored(ctx, fetch.Query{Period: hour, IsNarrow: true}, seriesOf(absences))
	before, resumed := compare.ByLabels(stored), map[*compare.Absence]int64{}
	for _, a := range absences {
		if samples := before[a.Series.Labels.Hash()]; len(samples) > 0 {
			resumed[a] = samples[len(samples)-1].T
		}
	}
	return resumed, err
}

// reviseLeftOut makes a finding of each series that seems left out, and resumes with the gap's end. Only a person can
// know that no rule has dropped it, so an unattended run does not send it.
func (l *listedGaps) reviseLeftOut(
	ctx context.Context, gap compare.Period, kinds map[*compare.Absence]compare.Kind, interval int64,
) error {
	var excused []*compare.Absence
	for a, kind := range kinds {
		if kind == compare.LeftOut && a.Lacking.From < gap.To {
			excused = append(excused, a)
		}
	}
	resumed, err := l.findResumed(ctx, gap, excused, interval)
	for a := range resumed {
		kinds[a] = compare.Missing
		if l.IsUnattended {
			kinds[a] = compare.Absent
		}
	}
	return err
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
	starts, err := l.findResumed(ctx, l.Named, absences, interval)
	l.mu.Lock()
	defer l.mu.Unlock()
	for a, start := range starts {
		if l.IsUnattended { // the sides explain nothing beyond themselves
			start = max(start, l.Named.From-lookLength(interval))
		}
		starts[a] = min(start, l.Asked.From)
		l.earliestLoss = min(cmp.Or(l.earliestLoss, starts[a]), starts[a])
	}
	return starts, err
}
