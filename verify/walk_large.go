package verify

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// compareLargeInstance compares an instance that is too large for a slice, such as kube-state-metrics, in parts.
//
// A single counter that would decrease rules out a standby's whole scrape. So if a standby's scrapes are needed, all
// parts are compared once before any result is used. That first pass only collects the withheld scrapes, which then
// apply to all parts.
func (w *Window) compareLargeInstance(ctx context.Context, s slice, use UseResult) error {
	parts, err := w.divide(ctx, s, model.MetricNameLabel)
	if err != nil {
		return err
	}
	s.isUnbounded = true
	s.withheld = maps.Clone(w.result.Withheld)
	passes := []UseResult{use}
	if doubtsOf(w.result)[s.instances[0]] {
		passes = slices.Insert(passes, 0, func(_ context.Context, result compare.Result) error {
			maps.Copy(s.withheld, result.Withheld)
			return nil
		})
	}
	for _, pass := range passes {
		for _, s.part = range parts {
			if err := w.compareWhole(ctx, s, pass); err != nil {
				return err
			}
		}
	}
	return nil
}

// divide splits s by the values of label into parts that each fit into a slice, and returns the matchers of each part.
// A single value with too many series is split further by another label.
func (w *Window) divide(ctx context.Context, s slice, label string) (parts [][]*labels.Matcher, err error) {
	counts, err := w.countSeries(ctx, s, label)
	if err != nil {
		return nil, err
	}
	seriesMax := w.seriesPerSlice(s)
	var values []string
	total := 0
	flush := func() {
		if len(values) > 0 {
			parts = append(parts, append(slices.Clone(s.part), fetch.OneOf(label, values...)))
		}
		values, total = nil, 0
	}
	keyOf := func(value string) string { return value }
	if label == model.MetricNameLabel { // a histogram's buckets stay with its sum and its count
		keyOf = compare.FamilyOf
	}
	for _, together := range compare.GroupBy(slices.Sorted(maps.Keys(counts)), keyOf) {
		count := 0
		for _, value := range together {
			count += counts[value]
		}
		if total+count > seriesMax {
			flush()
		}
		if count <= seriesMax {
			values = append(values, together...)
			total += count
			continue
		}
		large := s
		large.part = append(slices.Clone(s.part), fetch.OneOf(label, together...))
		more, err := w.divideByAnyLabel(ctx, large)
		if err != nil {
			return nil, err
		}
		parts = append(parts, more...)
	}
	flush()
	return parts, nil
}

// divideByAnyLabel splits s into parts by the label that has the most values, and returns the matchers of each part.
// The series of a histogram stay together. It returns s as a single part, however large, if no label can divide it.
func (w *Window) divideByAnyLabel(ctx context.Context, s slice) ([][]*labels.Matcher, error) {
	const examplesMax = 2000
	var examples []labels.Labels
	err := w.listSlice(ctx, s, func(_ int, series *compare.Series) {
		if len(examples) < examplesMax {
			examples = append(examples, series.Own)
		}
	})
	if err != nil {
		return nil, err
	}
	values := fetch.ValuesOf(examples)
	delete(values, model.MetricNameLabel)
	delete(values, model.BucketLabel)
	delete(values, model.QuantileLabel)
	for _, server := range w.group.Servers {
		for name := range server.Config.Global.ExternalLabels { // a read cannot select by these
			delete(values, name)
		}
	}
	best, most := "", 1
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if len(values[name]) > most {
			best, most = name, len(values[name])
		}
	}
	if best == "" {
		return [][]*labels.Matcher{s.part}, nil
	}
	return w.divide(ctx, s, best)
}

// countSeries returns the number of series for each value of a label, on the server that has the most.
func (w *Window) countSeries(ctx context.Context, s slice, label string) (map[string]int, error) {
	most, own := map[string]int{}, map[string]int{}
	counted := 0 // the server that own is of
	err := w.listSlice(ctx, s, func(server int, series *compare.Series) {
		if server != counted {
			counted = server
			clear(own)
		}
		value := strings.Clone(series.Own.Get(label)) // so that the other labels can be freed
		own[value]++
		most[value] = max(most[value], own[value])
	})
	return most, err
}

// listSlice visits the series of a slice without their samples. It waits until fewer than Options.Reads reads are
// running.
func (w *Window) listSlice(ctx context.Context, s slice, visit func(server int, series *compare.Series)) error {
	w.reading <- struct{}{}
	defer func() { <-w.reading }()
	return w.group.List(ctx, s.period, s.matchers(), visit)
}

// seriesPerSlice returns how many series of an instance fit into a slice. It estimates their samples from the
// instance's scrape interval, and aims at twice the usual weight of a slice.
func (w *Window) seriesPerSlice(s slice) int {
	interval := int64(15 * walkSecond) // if it has no `up`
	for _, up := range slices.Concat(w.Ups...) {
		if up.Instance() == s.instances[0] {
			interval = min(interval, up.Interval())
		}
	}
	samples := int(s.period.Widen(w.Site.Margin()).Length() / interval)
	return max(2*w.size.weight/(fetch.SeriesWeight+samples), 1)
}
