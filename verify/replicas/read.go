package replicas

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// ReadSparse reads the series in list from all servers and from the storage. weightMax limits the weight read from each
// server; 0 means no limit. It is meant for a few series each of many metrics, and selects them by all their labels.
// Above the limit it returns fetch.ErrTooMuch.
func (g *Group) ReadSparse(ctx context.Context, list []compare.Series, p compare.Period, weightMax int) (*compare.View, error) {
	v := &compare.View{Period: p, Seen: p, Servers: make([][]compare.Series, len(g.Servers)), IsSparse: true}
	for _, ofJob := range compare.GroupBy(list, jobOfSeries) {
		for i, s := range g.Servers {
			read, err := s.Read(ctx, s.NewReadOf(p, ofJob))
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
	v.Stored, err = g.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, slices.Concat(v.Servers...))
	return v, err
}

// QueryStored returns the stored samples of the series in list. The labels named in unknown may have any value. A
// native histogram is also found if a node or the storage has split it into several series.
func (g *Group) QueryStored(ctx context.Context, q fetch.Query, list []compare.Series, unknown ...string) ([]compare.Series, error) {
	parts := [][]compare.Series{list}
	if q.IsNarrow {
		// A selector matches every combination of its values. A single selector for all `up` series and one series of
		// each other metric would return all those metrics for all targets.
		parts = compare.GroupBy(list, func(s compare.Series) string {
			if s.IsUp() {
				return "\xff"
			}
			return s.Job()
		})
	}
	var all []compare.Series
	for _, part := range parts {
		stored, err := g.Storage.Query(ctx, g.queryFor(q, part, unknown))
		if err != nil {
			return nil, err
		}
		split, err := g.querySplit(ctx, q, missingHistograms(part, stored))
		if err != nil {
			return nil, err
		}
		classic, err := g.queryCounts(ctx, q, withCustomBuckets(part))
		if err != nil {
			return nil, err
		}
		all = append(append(all, joinForms(stored, classic)...), split...)
	}
	return all, nil
}

// queryFor returns q, set up to select the series in list and to discard all others that its selector matches. The
// results lack the replica labels and those that the storage adds. The labels named in unknown may have any value.
func (g *Group) queryFor(q fetch.Query, list []compare.Series, unknown []string) fetch.Query {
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

// LabelValues returns the sorted values that a label has on any server.
func (g *Group) LabelValues(ctx context.Context, name string, p compare.Period, matchers ...*labels.Matcher) ([]string, error) {
	var all []string
	for _, s := range g.Servers {
		values, err := s.LabelValues(ctx, name, p, matchers...)
		if err != nil {
			return nil, err
		}
		all = append(all, values...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

func jobOfSeries(s compare.Series) string { return s.Job() }

// Query returns all stored series that a query selects, without the labels that the storage adds.
func (g *Group) Query(ctx context.Context, q fetch.Query) ([]compare.Series, error) {
	q.Name = func(stored labels.Labels) (labels.Labels, bool) { return g.nameOfStored(stored), true }
	return g.Storage.Query(ctx, q)
}

// List visits the matching series that each server sends, without their samples, one server after the other.
func (g *Group) List(ctx context.Context, p compare.Period, matchers []*labels.Matcher, visit func(server int, s *compare.Series)) error {
	for i, s := range g.Servers {
		if err := s.list(ctx, p, matchers, func(series *compare.Series) { visit(i, series) }); err != nil {
			return err
		}
	}
	return nil
}

// Scan visits the matching series that one server sends, with their samples. It holds one series at a time.
func (g *Group) Scan(ctx context.Context, server int, p compare.Period, matchers []*labels.Matcher, visit func(compare.Series)) error {
	read := g.Servers[server].NewRead(p, matchers...)
	read.Keep = func(series compare.Series) bool {
		if len(series.Samples) > 0 {
			visit(series)
		}
		return false
	}
	_, err := g.Servers[server].Read(ctx, read)
	return err
}
