package absence

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
)

// filters looks for the signs of a filter that is gone, for the absences of one view.
type filters struct {
	reader   Reader
	facts    *Facts
	jobs     *jobIndex
	interval int64 // the longest scrape interval
	sendsUp  func(job string) bool
}

// findNeverStored returns the absences that a filter may explain: the storage has never had the series, although it has
// their group from a time at which the servers had them.
func (f *filters) findNeverStored(ctx context.Context, absences []*compare.Absence, from int64) ([]*compare.Absence, error) {
	absences, err := f.withoutStoredBefore(ctx, absences, from)
	if err != nil {
		return nil, err
	}
	var never []*compare.Absence
	toCheck := map[compare.Period][]*compare.Absence{}
	for _, a := range absences {
		signs, err := f.signsOfFilter(ctx, a)
		if err != nil {
			return nil, err
		}
		if signs.isFiltered {
			never = append(never, a)
			continue
		}
		for _, moment := range signs.withMetric {
			toCheck[moment] = append(toCheck[moment], a)
		}
	}
	for moment, list := range toCheck {
		lacking, err := f.lackingAt(ctx, list, moment)
		if err != nil {
			return nil, err
		}
		never = append(never, lacking...)
	}
	return never, nil
}

// withoutStoredBefore returns the absences of series that the storage does not have before them, as far back as the
// servers reach. The view shows the time since from.
func (f *filters) withoutStoredBefore(ctx context.Context, absences []*compare.Absence, from int64) ([]*compare.Absence, error) {
	absences = slices.DeleteFunc(absences, func(a *compare.Absence) bool { return a.IsStoredBefore })
	for _, step := range compare.StepsAway(from, min(from, f.facts.Oldest)) {
		last, err := queryLast(ctx, f.reader, step, seriesOf(absences))
		if err != nil {
			return nil, err
		}
		absences = slices.DeleteFunc(absences, func(a *compare.Absence) bool { return last[a.Series.Labels.Hash()] != nil })
	}
	return absences, nil
}

// filterSigns is what the storage has of the job of a series that it has never had.
type filterSigns struct {
	isFiltered  bool
	lacksMetric bool // at some time it has the job without this metric
	// withMetric are the nearest moments beyond the view at which it has other series of the metric.
	withMetric []compare.Period
}

func (f *filters) signsOfFilter(ctx context.Context, a *compare.Absence) (signs filterSigns, err error) {
	if err := f.lookWithin(ctx, a, &signs); err != nil || signs.isFiltered {
		return signs, err
	}
	if err := f.lookAround(ctx, a, f.momentsBefore(a.Lacking.From), &signs); err != nil {
		return signs, err
	}
	if !a.IsStoredAfter {
		if err := f.lookAround(ctx, a, f.momentsAfter(a.Lacking.To), &signs); err != nil {
			return signs, err
		}
	}
	if !signs.lacksMetric {
		return signs, nil
	}
	// A job loses a metric for an hour, and a pod starts meanwhile. Its series is as missing as those of the older pods.
	wasStored, err := f.jobs.wasStoredBefore(ctx, a)
	signs.isFiltered = !wasStored
	return signs, err
}

func (f *filters) edgeBlur() int64 { return raggedEdge(f.interval) }

// momentLength is long enough for a scrape of each target. Moments begin at multiples of it, so that the absences of a
// job share their queries.
func (f *filters) momentLength() int64 { return (f.interval/minute + 1) * minute }

func (f *filters) moment(number int64) compare.Period {
	return compare.Period{From: number * f.momentLength(), To: (number + 1) * f.momentLength()}
}

// momentsBefore returns moments at doubling distances, as far back as the servers reach.
func (f *filters) momentsBefore(t int64) (moments []compare.Period) {
	number := t / f.momentLength()
	for distance := int64(1); ; distance *= 2 {
		moment := f.moment(number - number%distance - distance)
		if moment.From < f.facts.Oldest {
			return moments
		}
		moments = append(moments, moment)
	}
}

// momentsAfter returns moments at doubling distances, up to the time at which the group was last seen in the storage.
func (f *filters) momentsAfter(t int64) (moments []compare.Period) {
	number := t / f.momentLength()
	for distance := int64(1); ; distance *= 2 {
		moment := f.moment(number - number%distance + 2*distance)
		if moment.To+f.edgeBlur() > f.facts.StoredIn.To {
			return moments
		}
		moments = append(moments, moment)
	}
}

// lookWithin looks at the job near the beginning, the middle and the end of an absence.
func (f *filters) lookWithin(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	inner := compare.Within(a.Series.Samples, a.Lacking.Widen(-f.edgeBlur()-f.momentLength()))
	if len(inner) == 0 {
		return f.lookWithinShort(ctx, a, signs)
	}
	for _, i := range []int{0, len(inner) / 2, len(inner) - 1} {
		metrics, err := f.jobs.storedAt(ctx, a, f.moment(inner[i].T/f.momentLength()))
		if err != nil {
			return err
		}
		f.weigh(a, metrics, signs)
	}
	return nil
}

// lookWithinShort is for an absence of a few minutes, in which no whole moment is safely away from the edges.
func (f *filters) lookWithinShort(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	middle := (a.Lacking.From + a.Lacking.To) / 2
	metrics, err := f.jobs.storedAt(ctx, a, compare.Period{From: middle, To: middle + 1}.Widen(a.Series.Interval()/2))
	f.weigh(a, metrics, signs)
	// A pod that starts in the last seconds of a gap lacks a scrape or two, while other pods and jobs are stored again.
	if a.Lacking.Length() < 2*f.edgeBlur() && a.IsStoredAfter {
		signs.isFiltered = false
		signs.lacksMetric = signs.lacksMetric && !metrics.hasOnlyOtherJobs()
	}
	return err
}

// weigh records what it means that these metrics of a job are stored at a time at which a series is not.
func (f *filters) weigh(a *compare.Absence, metrics metricSet, signs *filterSigns) {
	if len(metrics) > 0 && !metrics.has(a.Series) {
		signs.lacksMetric = true
	}
	if f.hasWholeMetric(a, metrics) { // a filter by labels, such as one for some namespaces
		signs.isFiltered = true
	}
}

// hasWholeMetric says whether the metric of a series is stored, and not by a refill that was interrupted. A refill sends
// `up` last.
func (f *filters) hasWholeMetric(a *compare.Absence, metrics metricSet) bool {
	return metrics.has(a.Series) && (metrics["up"] || !f.sendsUp(a.Series.Job()))
}

// lookAround looks at the job in moments beyond an absence, until its metric is stored.
func (f *filters) lookAround(ctx context.Context, a *compare.Absence, moments []compare.Period, signs *filterSigns) error {
	moments, err := f.fromEdgeOfGap(ctx, a, moments)
	if err != nil {
		return err
	}
	for _, moment := range moments {
		metrics, err := f.jobs.storedAt(ctx, a, moment)
		if err != nil {
			return err
		}
		if f.hasWholeMetric(a, metrics) {
			signs.withMetric = append(signs.withMetric, moment)
			return nil
		}
		if len(metrics) == 0 || signs.lacksMetric {
			continue
		}
		// If the storage begins within this moment, it has the job's other metrics a little later.
		if metrics, err = f.jobs.storedAt(ctx, a, moment.Widen(f.edgeBlur())); err != nil || metrics.has(a.Series) {
			return err
		}
		if metrics, err = f.jobs.sentAt(ctx, a.Series.Job(), moment); err != nil {
			return err
		}
		signs.lacksMetric = metrics.has(a.Series)
	}
	return nil
}

// fromEdgeOfGap replaces the first moments, in which nothing of a job is stored, by the nearest one in which something is.
//
// The storage begins at 10:20, and a filter was widened at 10:23. Looks at 10:18 and 10:26 would miss the filter, which a
// window that reaches these three minutes does see.
func (f *filters) fromEdgeOfGap(ctx context.Context, a *compare.Absence, moments []compare.Period) ([]compare.Period, error) {
	for i, moment := range moments {
		metrics, err := f.jobs.storedAt(ctx, a, moment)
		if err != nil {
			return nil, err
		}
		if len(metrics) == 0 {
			continue
		}
		if i == 0 {
			return moments, nil
		}
		edge, err := f.findEdge(ctx, a, moments[i-1].From/f.momentLength(), moment.From/f.momentLength())
		return slices.Compact(append([]compare.Period{f.moment(edge)}, moments[i:]...)), err
	}
	return nil, nil
}

// findEdge halves the distance between the numbers of two moments, without and with the job. It returns the number of
// one with the job that is next to one without.
func (f *filters) findEdge(ctx context.Context, a *compare.Absence, without, with int64) (int64, error) {
	for max(with-without, without-with) > 1 {
		middle := (without + with) / 2
		metrics, err := f.jobs.storedAt(ctx, a, f.moment(middle))
		if err != nil {
			return 0, err
		}
		if len(metrics) > 0 {
			with = middle
		} else {
			without = middle
		}
	}
	return with, nil
}

// lackingAt returns the absences of the series that their server has throughout a moment, and the storage does not.
func (f *filters) lackingAt(ctx context.Context, absences []*compare.Absence, moment compare.Period) ([]*compare.Absence, error) {
	v, err := f.reader.ReadSparse(ctx, seriesOf(absences), moment.Widen(f.edgeBlur()), 0)
	if err != nil {
		return nil, err
	}
	stored := compare.ByLabels(v.Stored)
	var own []map[uint64][]compare.Sample
	for _, list := range v.Servers {
		own = append(own, compare.ByLabels(list))
	}
	return slices.DeleteFunc(absences, func(a *compare.Absence) bool {
		key := a.Series.Labels.Hash()
		return stored[key] != nil || !compare.SpanOf(own[a.Server][key]).Contains(moment)
	}), nil
}
