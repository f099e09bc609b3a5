package verify

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// findNeverStored returns the absences that a filter may explain: the storage has never had the series, although it has
// their job from a time at which the servers had them.
func (w *window) findNeverStored(ctx context.Context, absences []*compare.Absence, from int64) ([]*compare.Absence, error) {
	absences, err := w.withoutStoredBefore(ctx, absences, from)
	if err != nil {
		return nil, err
	}
	var never []*compare.Absence
	toCheck := map[compare.Period][]*compare.Absence{}
	for _, a := range absences {
		signs, err := w.signsOfFilter(ctx, a)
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
		lacking, err := w.lackingAt(ctx, list, moment)
		if err != nil {
			return nil, err
		}
		never = append(never, lacking...)
	}
	return never, nil
}

// withoutStoredBefore returns the absences of series that the storage does not have before them, as far back as the
// servers reach. The view shows the time since from.
func (g *group) withoutStoredBefore(ctx context.Context, absences []*compare.Absence, from int64) ([]*compare.Absence, error) {
	absences = slices.DeleteFunc(absences, func(a *compare.Absence) bool { return a.IsStoredBefore })
	for _, step := range stepsAway(from, min(from, g.oldest)) {
		stored, err := g.queryStored(ctx, fetch.Query{Form: fetch.Last, Period: step, IsNarrow: true}, seriesOf(absences))
		if err != nil {
			return nil, err
		}
		last := byLabels(stored)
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

func (w *window) signsOfFilter(ctx context.Context, a *compare.Absence) (signs filterSigns, err error) {
	if err := w.lookWithin(ctx, a, &signs); err != nil || signs.isFiltered {
		return signs, err
	}
	if err := w.lookAround(ctx, a, w.momentsBefore(a.Lacking.From), &signs); err != nil {
		return signs, err
	}
	if !a.IsStoredAfter {
		if err := w.lookAround(ctx, a, w.momentsAfter(a.Lacking.To), &signs); err != nil {
			return signs, err
		}
	}
	if !signs.lacksMetric {
		return signs, nil
	}
	// A job loses a metric for an hour, and a pod starts meanwhile. Its series is as missing as those of the older pods.
	wasStored, err := w.jobs.wasStoredBefore(ctx, a)
	signs.isFiltered = !wasStored
	return signs, err
}

// edgeBlur is how far from each other the series of a job may stop and resume at the edges of a gap.
func (w *window) edgeBlur() int64 { return compare.ShardsApart + w.site.Interval() }

// momentLength is long enough for a scrape of each target. Moments begin at multiples of it, so that the absences of a
// job share their queries.
func (w *window) momentLength() int64 { return (w.site.Interval()/minute + 1) * minute }

func (w *window) moment(number int64) compare.Period {
	return compare.Period{From: number * w.momentLength(), To: (number + 1) * w.momentLength()}
}

// momentsBefore returns moments at doubling distances, as far back as the servers reach.
func (w *window) momentsBefore(t int64) (moments []compare.Period) {
	number := t / w.momentLength()
	for distance := int64(1); ; distance *= 2 {
		moment := w.moment(number - number%distance - distance)
		if moment.From < w.oldest {
			return moments
		}
		moments = append(moments, moment)
	}
}

// momentsAfter returns moments at doubling distances, up to the time at which the group was last seen in the storage.
func (w *window) momentsAfter(t int64) (moments []compare.Period) {
	number := t / w.momentLength()
	for distance := int64(1); ; distance *= 2 {
		moment := w.moment(number - number%distance + 2*distance)
		if moment.To+w.edgeBlur() > w.storedIn.To {
			return moments
		}
		moments = append(moments, moment)
	}
}

// lookWithin looks at the job near the beginning, the middle and the end of an absence.
func (w *window) lookWithin(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	inner := compare.Within(a.Series.Samples, a.Lacking.Widen(-w.edgeBlur()-w.momentLength()))
	if len(inner) == 0 {
		return w.lookWithinShort(ctx, a, signs)
	}
	for _, i := range []int{0, len(inner) / 2, len(inner) - 1} {
		metrics, err := w.jobs.storedAt(ctx, a, w.moment(inner[i].T/w.momentLength()))
		if err != nil {
			return err
		}
		w.weigh(a, metrics, signs)
	}
	return nil
}

// lookWithinShort is for an absence of a few minutes, in which no whole moment is safely away from the edges.
func (w *window) lookWithinShort(ctx context.Context, a *compare.Absence, signs *filterSigns) error {
	middle := (a.Lacking.From + a.Lacking.To) / 2
	metrics, err := w.jobs.storedAt(ctx, a, compare.Period{From: middle, To: middle + 1}.Widen(a.Series.Interval()/2))
	w.weigh(a, metrics, signs)
	// A pod that starts in the last seconds of a gap lacks a scrape or two, while other pods are stored again.
	if a.Lacking.Length() < 2*w.edgeBlur() && a.IsStoredAfter {
		signs.isFiltered = false
	}
	return err
}

// weigh records what it means that these metrics of a job are stored at a time at which a series is not.
func (w *window) weigh(a *compare.Absence, metrics metricSet, signs *filterSigns) {
	if len(metrics) > 0 && !metrics.has(a.Series) {
		signs.lacksMetric = true
	}
	if w.hasWholeMetric(a, metrics) { // a filter by labels, such as one for some namespaces
		signs.isFiltered = true
	}
}

// hasWholeMetric says whether the metric of a series is stored, and not by a refill that was interrupted. A refill sends
// `up` last.
func (w *window) hasWholeMetric(a *compare.Absence, metrics metricSet) bool {
	return metrics.has(a.Series) && (metrics["up"] || !w.sendsUp[a.Series.Job()])
}

// lookAround looks at the job in moments beyond an absence, until its metric is stored.
func (w *window) lookAround(ctx context.Context, a *compare.Absence, moments []compare.Period, signs *filterSigns) error {
	moments, err := w.fromEdgeOfGap(ctx, a, moments)
	if err != nil {
		return err
	}
	for _, moment := range moments {
		metrics, err := w.jobs.storedAt(ctx, a, moment)
		if err != nil {
			return err
		}
		if w.hasWholeMetric(a, metrics) {
			signs.withMetric = append(signs.withMetric, moment)
			return nil
		}
		if len(metrics) == 0 || signs.lacksMetric {
			continue
		}
		// If the storage begins within this moment, it has the job's other metrics a little later.
		if metrics, err = w.jobs.storedAt(ctx, a, moment.Widen(w.edgeBlur())); err != nil || metrics.has(a.Series) {
			return err
		}
		if metrics, err = w.jobs.sentAt(ctx, a.Series.Job(), moment); err != nil {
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
func (w *window) fromEdgeOfGap(ctx context.Context, a *compare.Absence, moments []compare.Period) ([]compare.Period, error) {
	for i, moment := range moments {
		metrics, err := w.jobs.storedAt(ctx, a, moment)
		if err != nil {
			return nil, err
		}
		if len(metrics) == 0 {
			continue
		}
		if i == 0 {
			return moments, nil
		}
		edge, err := w.findEdge(ctx, a, moments[i-1].From/w.momentLength(), moment.From/w.momentLength())
		return slices.Compact(append([]compare.Period{w.moment(edge)}, moments[i:]...)), err
	}
	return nil, nil
}

// findEdge halves the distance between the numbers of two moments, without and with the job. It returns the number of
// one with the job that is next to one without.
func (w *window) findEdge(ctx context.Context, a *compare.Absence, without, with int64) (int64, error) {
	for max(with-without, without-with) > 1 {
		middle := (without + with) / 2
		metrics, err := w.jobs.storedAt(ctx, a, w.moment(middle))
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
func (w *window) lackingAt(ctx context.Context, absences []*compare.Absence, moment compare.Period) ([]*compare.Absence, error) {
	v, err := w.readSparse(ctx, seriesOf(absences), moment.Widen(w.edgeBlur()), 0)
	if err != nil {
		return nil, err
	}
	stored := byLabels(v.Stored)
	var own []map[uint64][]compare.Sample
	for _, list := range v.Servers {
		own = append(own, byLabels(list))
	}
	return slices.DeleteFunc(absences, func(a *compare.Absence) bool {
		key := a.Series.Labels.Hash()
		return stored[key] != nil || !compare.SpanOf(own[a.Server][key]).Contains(moment)
	}), nil
}
