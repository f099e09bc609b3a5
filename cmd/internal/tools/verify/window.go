package verify

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// Times are in milliseconds.
const (
	minute = 60 * 1000
	hour   = 60 * minute

	windowMin = hour / 16
	// upWeightMax bounds the series `up` of one server in a window.
	upWeightMax = 800_000
)

var isUp = labels.MustNewMatcher(labels.MatchEqual, model.MetricNameLabel, "up")

// walk goes through the periods of one group.
type walk struct {
	*group
	backlog []compare.Period
	memory  compare.Memory
	length  int64 // of a window
	size    sliceSize
}

func (g *group) newWalk(scope Scope) *walk {
	w := &walk{group: g, length: hour}
	if scope.Backlog != nil {
		w.backlog = scope.Backlog(g.tenant, g.name)
	}
	return w
}

// window is a period for which the site is known.
type window struct {
	*walk
	period compare.Period
	ups    compare.Ups
	site   *compare.Site
}

// windows visits a period window by window. They begin at full hours, so that two runs choose the same sample.
func (w *walk) windows(ctx context.Context, p compare.Period, visit func(*window) error) error {
	current := compare.Unknown
	for from := p.From; from < p.To; {
		part := compare.Period{From: from, To: min(from-from%w.length+w.length, p.To)}
		next, err := w.readWindow(ctx, part, current)
		if errors.Is(err, fetch.ErrTooMuch) {
			w.length /= 2
			continue
		}
		if err != nil {
			return err
		}
		w.memory.Turn()
		if err := visit(next); err != nil {
			return err
		}
		from, current = part.To, next.site.CurrentAt(part.To-compare.MarginMax)
		if fetch.Weight(slices.Concat(next.ups.Servers...)) == 0 {
			current = compare.Unknown
		}
	}
	return nil
}

// withMargin widens a period, but not into the future.
func (w *walk) withMargin(p compare.Period, margin int64) compare.Period {
	return compare.Period{From: p.From - margin, To: max(p.To, min(p.To+margin, w.options.Now().UnixMilli()))}
}

func (w *walk) readWindow(ctx context.Context, p compare.Period, current int) (*window, error) {
	ups := compare.Ups{Period: w.withMargin(p, compare.MarginMax), Current: current}
	for _, s := range w.servers {
		read := s.newRead(ups.Period, isUp)
		read.Name = func(set labels.Labels) (compare.Series, bool) { return s.name(set), true }
		if w.length > windowMin {
			read.WeightMax = upWeightMax
		}
		list, err := s.Read(ctx, read)
		if err != nil {
			return nil, err
		}
		ups.Servers = append(ups.Servers, list)
	}
	var err error
	if ups.Stored, err = w.queryStored(ctx, ups.Period, ups.Servers); err != nil {
		return nil, err
	}
	if ups.Foreign, err = w.queryForeign(ctx, &ups); err != nil {
		return nil, err
	}
	return &window{walk: w, period: p, ups: ups, site: compare.NewSite(ups)}, nil
}

// expected returns the label sets that the storage should have, by their hashes.
func expected(servers [][]compare.Series) map[uint64]labels.Labels {
	sets := map[uint64]labels.Labels{}
	for _, list := range servers {
		for i := range list {
			if set := list[i].Labels; !set.IsEmpty() {
				sets[set.Hash()] = set
			}
		}
	}
	return sets
}

// queryStored returns what the storage has of the servers' series.
func (g *group) queryStored(ctx context.Context, p compare.Period, servers [][]compare.Series) ([]compare.Series, error) {
	wanted := expected(servers)
	stored, err := g.storage.Query(ctx, fetch.Query{
		Period: p, Series: slices.Collect(maps.Values(wanted)),
		Name: func(set labels.Labels) (labels.Labels, bool) {
			name, isWanted := wanted[g.nameOfStored(set).Hash()]
			return name, isWanted
		},
	})
	if err != nil {
		return nil, err
	}
	split, err := g.querySplit(ctx, p, lackingHistograms(servers, stored))
	return append(stored, split...), err
}

// foreignBatch is the number of instances that one query for foreign series names.
const foreignBatch = 100

// queryForeign looks for the targets whose start the storage lacks under any other labels. That is how rules or
// external labels show that have changed.
func (g *group) queryForeign(ctx context.Context, ups *compare.Ups) ([]compare.Series, error) {
	firstStored := map[uint64]int64{}
	for _, up := range ups.Stored {
		firstStored[up.Labels.Hash()] = up.Samples[0].T
	}
	lacking := map[string][]*compare.Series{}
	for _, list := range ups.Servers {
		for i := range list {
			up := &list[i]
			first, isStored := firstStored[up.Labels.Hash()]
			if !up.Labels.IsEmpty() && len(up.Samples) > 2 && (!isStored || up.Samples[2].T < first) {
				instance := up.Labels.Get(model.InstanceLabel)
				lacking[instance] = append(lacking[instance], up)
			}
		}
	}
	known := expected(ups.Servers)
	var foreign []compare.Series
	for instances := range slices.Chunk(slices.Sorted(maps.Keys(lacking)), foreignBatch) {
		q := fetch.Query{Period: ups.Period, Name: func(set labels.Labels) (labels.Labels, bool) {
			_, isKnown := known[g.nameOfStored(set).Hash()]
			return set, !isKnown && !g.isOfOtherTenant(set)
		}}
		for _, instance := range instances {
			q.Series = append(q.Series, labels.FromStrings(model.MetricNameLabel, "up", model.InstanceLabel, instance))
		}
		found, err := g.storage.Query(ctx, q)
		if err != nil {
			return nil, err
		}
		for i := range found {
			isTwin := func(up *compare.Series) bool { return haveCommonTime(up, &found[i]) }
			if slices.ContainsFunc(lacking[found[i].Labels.Get(model.InstanceLabel)], isTwin) {
				foreign = append(foreign, found[i])
			}
		}
	}
	return foreign, nil
}

func (g *group) isOfOtherTenant(stored labels.Labels) bool {
	tenants := g.added[thanosTenant]
	return tenants != nil && !tenants[stored.Get(thanosTenant)]
}

func (w *window) compare(p, seen compare.Period, servers [][]compare.Series, stored []compare.Series) compare.Result {
	return w.site.Compare(compare.View{
		Period: p, Seen: seen, Servers: servers, Stored: stored, Backlog: w.backlog,
		AreRulesUnchanged: w.options.AreRulesUnchanged,
	}, &w.memory)
}

// instances returns the values of the label instance: those that have no `up`, with the empty one, and the others.
func (w *window) instances(ctx context.Context) (others, ofTargets []string, err error) {
	hasUp := map[string]bool{}
	for _, list := range w.ups.Servers {
		for i := range list {
			hasUp[list[i].Own.Get(model.InstanceLabel)] = true
		}
	}
	others = []string{""}
	for _, s := range w.servers {
		values, err := s.Instances(ctx, w.period)
		if err != nil {
			return nil, nil, err
		}
		others = append(others, values...)
	}
	slices.Sort(others)
	others = slices.DeleteFunc(slices.Compact(others), func(instance string) bool { return hasUp[instance] })
	return others, slices.Sorted(maps.Keys(hasUp)), nil
}
