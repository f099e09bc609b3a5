package absence

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
)

// filters checks the absences of one view for evidence of a filter that has since been removed.
type filters struct {
	reader   Reader
	facts    *Facts
	jobs     *jobIndex
	interval int64 // the longest scrape interval
	sendsUp  func(job string) bool
}

// findNeverStored returns the absences that a filter may explain, so that a refill does not send them. Such a series
// has no earlier stored sample, and is also missing at a time when the servers had it and other series of its group
// were stored. from is the start of the view.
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
		missing, err := f.missingAt(ctx, list, moment)
		if err != nil {
			return nil, err
		}
		never = append(never, missing...)
	}
	return never, nil
}

// findDroppedByMode returns the absences that a server's stateless mode explains, even if the series was stored before
// the mode was set. Such a series does not resume, while its job is stored.
func (f *filters) findDroppedByMode(ctx context.Context, absences []*compare.Absence) ([]*compare.Absence, error) {
	var dropped []*compare.Absence
	for _, a := range absences {
		if !a.Series.MayBeDroppedByMode || a.IsStoredAfter {
			continue
		}
		var signs filterSigns
		if err := f.checkWithin(ctx, a, &signs); err != nil {
			return nil, err
		}
		if signs.isFiltered || signs.lacksMetric {
			dropped = append(dropped, a)
		}
	}
	return dropped, nil
}

// withoutStoredBefore removes the absences whose series has an earlier stored sample, searching as far back as the
// servers have data. from is the start of the view.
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

// filterSigns is the evidence for a filter, taken from what is stored of the job of a series that was never stored.
type filterSigns struct {
	isFiltered  bool
	lacksMetric bool // at some time the job is stored without this metric
	// withMetric holds the nearest moments outside the view at which other series of the metric are stored.
	withMetric []compare.Period
}

// signsOfFilter looks at what is stored of the job of a: during the absence, before it and, if the series is not stored
// afterwards, after it. The series counts as filtered if other series of its metric are stored during the absence, or
// if the job is stored without the metric and the storage has not had the metric before.
func (f *filters) signsOfFilter(ctx context.Context, a *compare.Absence) (signs filterSigns, err error) {
	if err := f.checkWithin(ctx, a, &signs); err != nil || signs.isFiltered {
		return signs, err
	}
	if err := f.checkAround(ctx, a, f.momentsBefore(a.Lacking.From), &signs); err != nil {
		return signs, err
	}
	if !a.IsStoredAfter {
		if err := f.checkAround(ctx, a, f.momentsAfter(a.Lacking.To), &signs); err != nil {
			return signs, err
		}
	}
	if !signs.lacksMetric {
		return signs, nil
	}
	// Suppose a job loses a metric for an hour, and a pod starts during that hour. The new pod's series is missing,
	// like those of the older pods, and not filtered.
	wasStored, err := f.jobs.wasStoredBefore(ctx, a)
	signs.isFiltered = !wasStored
	return signs, err
}

// edgeBlur returns the length of a ragged edge: how far apart series may stop or resume around the same loss of
// samples.
func (f *filters) edgeBlur() int64 { return raggedEdge(f.interval) }

// momentLength returns the length of a moment: a period long enough for one scrape of each target. Moments start at
// multiples of this length, so that the absences of a job share their queries.
func (f *filters) momentLength() int64 { return (f.interval/minute + 1) * minute }

// moment returns the moment with this number. Moments are numbered consecutively from the Unix epoch.
func (f *filters) moment(number int64) compare.Period {
	return compare.Period{From: number * f.momentLength(), To: (number + 1) * f.momentLength()}
}

// momentsBefore returns moments at doubling distances before t, as far back as the servers have data.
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

// momentsAfter returns moments at doubling distances after t, up to the time at which the group was last
// seen in the storage.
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

// checkWithin checks which metrics of the job are stored near the start, the middle and the end of an absence. It adds
// what they show to signs. It stays clear of the edges, where a lost series may stop earlier or resume later than the
// others.
func (f *filters) checkWithin(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	inner := compare.Within(a.Series.Samples, a.Lacking.Widen(-f.edgeBlur()-f.momentLength()))
	if len(inner) == 0 {
		return f.checkWithinShort(ctx, a, signs)
	}
	for _, i := range []int{0, len(inner) / 2, len(inner) - 1} {
		metrics, err := f.jobs.storedAt(ctx, a, f.moment(inner[i].T/f.momentLength()))
		if err != nil {
			return err
		}
		f.updateSigns(a, metrics, signs)
	}
	return nil
}

// checkWithinShort looks for signs of a filter in the metrics of the job that are stored at the middle of an absence.
// It is for an absence of a few minutes, in which no whole moment is far enough from the edges. If the absence is
// shorter than two ragged edges and the series is stored afterwards, the series may just have resumed later than
// others. The only sign that counts then is that its own job is stored without the metric.
func (f *filters) checkWithinShort(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	middle := (a.Lacking.From + a.Lacking.To) / 2
	metrics, err := f.jobs.storedAt(ctx, a, compare.Period{From: middle, To: middle + 1}.Widen(a.Series.Interval()/2))
	f.updateSigns(a, metrics, signs)
	// A pod that starts in the last seconds of a gap misses a scrape or two, while other pods and jobs
	// are stored again.
	if a.Lacking.Length() < 2*f.edgeBlur() && a.IsStoredAfter {
		signs.isFiltered = false
		signs.lacksMetric = signs.lacksMetric && !metrics.hasOnlyOtherJobs()
	}
	return err
}

// updateSigns updates signs, given the job's metrics that are stored at a time when the series of a is not. If the job
// is stored without the metric, a filter may have dropped the metric. If other series of the metric are stored, the
// series counts as filtered.
func (f *filters) updateSigns(a *compare.Absence, metrics metricSet, signs *filterSigns) {
	if len(metrics) > 0 && !metrics.has(a.Series) {
		signs.lacksMetric = true
	}
	if f.hasWholeMetric(a, metrics) { // a filter by labels, such as one for some namespaces
		signs.isFiltered = true
	}
}

// hasWholeMetric reports whether metrics, the stored metrics of a job, include the metric of the absent series, and
// that metric is not just left over from an interrupted refill. A refill sends `up` last. So if the job sends `up`, the
// metric counts only if `up` is stored too.
func (f *filters) hasWholeMetric(a *compare.Absence, metrics metricSet) bool {
	return metrics.has(a.Series) && (metrics["up"] || !f.sendsUp(a.Series.Job()))
}

// checkAround looks for signs of a filter at moments outside an absence, the nearest first. It stops at the first
// moment at which the metric of a is stored, and adds that moment to signs.withMetric, so that the caller can check the
// series itself there. If, before that, the job is stored without the metric although the servers had the metric, it
// sets signs.lacksMetric.
func (f *filters) checkAround(ctx context.Context, a *compare.Absence, moments []compare.Period, signs *filterSigns) error {
	moments, err := f.startAtEdgeOfGap(ctx, a, moments)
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
		// If the storage's data starts within this moment, the job's other metrics appear slightly later.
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

// startAtEdgeOfGap replaces the leading moments in which nothing of the job is stored with the nearest
// moment in which something is.
//
// Suppose the storage's data starts at 10:20, and a filter was relaxed at 10:23. Checks at 10:18 and 10:26 would miss
// the filter, although a window that includes those three minutes detects it.
func (f *filters) startAtEdgeOfGap(ctx context.Context, a *compare.Absence, moments []compare.Period) ([]compare.Period, error) {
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

// findEdge does a binary search between two moment numbers, one without and one with stored samples of the job. It
// returns the number of a moment with the job that is adjacent to a moment without it.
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

// missingAt returns the absences whose series exists on its server throughout moment, but is not in the storage. Other
// series of their metrics are stored at that moment, so these count as filtered.
func (f *filters) missingAt(ctx context.Context, absences []*compare.Absence, moment compare.Period) ([]*compare.Absence, error) {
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
