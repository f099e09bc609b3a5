package verify

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// view has series that were read from the servers and from the storage.
type view struct {
	compare.View
	isSparse bool // it has a few series of many metrics, so that a query must name all their labels
}

// judge compares a view. Of the result, only what is sure to be missing is among the fills.
func (w *window) judge(ctx context.Context, v *view) (compare.Result, error) {
	result, err := w.compareWithSubstitutes(ctx, v, func() *compare.Site { return w.site })
	if err != nil {
		return result, err
	}
	return w.judgeAbsences(ctx, v, result)
}

// compareWithSubstitutes compares a view, and again each time that its absences lead to more substitutes.
func (w *walk) compareWithSubstitutes(ctx context.Context, v *view, site func() *compare.Site) (compare.Result, error) {
	v.Backlog, v.DedupInterval = w.backlog, w.dedupInterval
	for {
		known := w.search.known()
		var err error
		if v.Substitutes, err = w.querySubstitutes(ctx, v, known); err != nil {
			return compare.Result{}, err
		}
		result := site().Compare(v.View)
		if err := w.search.run(ctx, result.Absences, v.Seen); err != nil {
			return compare.Result{}, err
		}
		if len(w.search.known()) == len(known) {
			return result, nil
		}
	}
}

// judgeAbsences returns the result of a view again, without the fills that other labels or a filter may explain.
func (w *window) judgeAbsences(ctx context.Context, v *view, result compare.Result) (compare.Result, error) {
	v.Verdicts = map[uint64][]compare.Verdict{}
	decide := func(a *compare.Absence, kind compare.Kind) {
		key := a.Series.Labels.Hash()
		v.Verdicts[key] = append(v.Verdicts[key], compare.Verdict{Period: a.Lacking, Kind: kind})
	}
	relabelled := w.search.known()
	var undecided []*compare.Absence
	for i := range result.Absences {
		if a := &result.Absences[i]; relabelled.encloses(a) {
			decide(a, compare.MissingUnderOtherLabels)
		} else if !w.options.AreRulesUnchanged {
			undecided = append(undecided, a)
		}
	}
	never, err := w.findNeverStored(ctx, undecided, v.Seen.From)
	if err != nil {
		return compare.Result{}, err
	}
	for _, a := range never {
		decide(a, compare.Absent)
	}
	if len(v.Verdicts) == 0 {
		return result, nil
	}
	return w.site.Compare(v.View), nil
}

// readSparse reads single series from all servers and from the storage. weightMax bounds those of a server, unless it is 0.
func (g *group) readSparse(ctx context.Context, list []compare.Series, p compare.Period, weightMax int) (*view, error) {
	v := &view{View: compare.View{Period: p, Seen: p, Servers: make([][]compare.Series, len(g.servers))}, isSparse: true}
	for _, ofJob := range groupBy(list, jobOfSeries) {
		for i, s := range g.servers {
			read, err := s.Read(ctx, s.newReadOf(p, ofJob))
			if err != nil {
				return nil, err
			}
			v.Servers[i] = append(v.Servers[i], read...)
			if weightMax > 0 && fetch.Weight(v.Servers[i]) > weightMax {
				return nil, fetch.ErrTooMuch
			}
		}
	}
	var err error
	v.Stored, err = g.queryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, slices.Concat(v.Servers...))
	return v, err
}

// queryStored returns what the storage has of some series, which may have any value of the labels in unknown.
func (g *group) queryStored(ctx context.Context, q fetch.Query, list []compare.Series, unknown ...string) ([]compare.Series, error) {
	parts := [][]compare.Series{list}
	if q.IsNarrow {
		// A selector matches each combination of its values. One for all `up` and a series of each other metric would bring
		// all those metrics of all targets.
		parts = groupBy(list, func(s compare.Series) string {
			if isUpSeries(&s) {
				return "\xff"
			}
			return s.Job()
		})
	}
	var all []compare.Series
	for _, part := range parts {
		stored, err := g.storage.Query(ctx, g.queryFor(q, part, unknown))
		if err != nil {
			return nil, err
		}
		split, err := g.querySplit(ctx, q, lackingHistograms(part, stored))
		if err != nil {
			return nil, err
		}
		all = append(append(all, stored...), split...)
	}
	return all, nil
}

func (g *group) queryFor(q fetch.Query, list []compare.Series, unknown []string) fetch.Query {
	wanted := map[uint64]labels.Labels{}
	for i := range list {
		if set := list[i].Labels; !set.IsEmpty() {
			wanted[set.Hash()] = set
		}
	}
	q.Series = slices.Collect(maps.Values(wanted))
	hasInstance := func(set labels.Labels) bool { return set.Has(model.InstanceLabel) }
	if len(unknown) == 0 && !slices.ContainsFunc(q.Series, hasInstance) { // results of rules
		q.Without = append(slices.Clone(q.Without), model.InstanceLabel)
	}
	q.Name = func(set labels.Labels) (labels.Labels, bool) {
		set = g.nameOfStored(set)
		if len(unknown) > 0 {
			_, isWanted := wanted[labels.NewBuilder(set).Del(unknown...).Labels().Hash()]
			return set, isWanted
		}
		name, isWanted := wanted[set.Hash()] // one copy in memory
		return name, isWanted
	}
	return q
}

// labelValues returns the sorted values that a label has on any server.
func (g *group) labelValues(ctx context.Context, name string, p compare.Period, matchers ...*labels.Matcher) ([]string, error) {
	var all []string
	for _, s := range g.servers {
		values, err := s.LabelValues(ctx, name, p, matchers...)
		if err != nil {
			return nil, err
		}
		all = append(all, values...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

func byLabels(list []compare.Series) map[uint64][]compare.Sample {
	samples := make(map[uint64][]compare.Sample, len(list))
	for i := range list {
		samples[list[i].Labels.Hash()] = list[i].Samples
	}
	return samples
}

func jobOfSeries(s compare.Series) string { return s.Job() }

// groupBy divides a list by a key, and keeps the order.
func groupBy[T any, K comparable](list []T, keyOf func(T) K) (parts [][]T) {
	index := map[K]int{}
	for _, element := range list {
		key := keyOf(element)
		if _, isKnown := index[key]; !isKnown {
			index[key] = len(parts)
			parts = append(parts, nil)
		}
		parts[index[key]] = append(parts[index[key]], element)
	}
	return parts
}
