package verify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

const (
	windowMin = hour / 16
	// upWeightMax bounds the series `up` of one server in a window, and also its sample.
	upWeightMax = 800_000
)

var isUp = labels.MustNewMatcher(labels.MatchEqual, model.MetricNameLabel, "up")

// walk goes through the periods of one group.
type walk struct {
	*group
	backlog     []compare.Period
	sample      sample
	needsSample bool  // also where `up` is complete
	length      int64 // of a window
	size        sliceSize
}

func (g *group) newWalk(scope Scope) *walk {
	w := &walk{group: g, length: hour, sample: sample{map[string][]compare.Series{}, map[string]jobSize{}}}
	w.size.weight = cmp.Or(g.options.SliceWeight, sliceWeight)
	if scope.Backlog != nil {
		w.backlog = scope.Backlog(g.tenant, g.name)
	}
	return w
}

// window is a period for which the site is known.
type window struct {
	*walk
	period  compare.Period
	ups     [][]compare.Series // by server
	sendsUp map[string]bool    // by job
	site    *compare.Site
	// overview has every `up`, and the sample if that was read. Its result has no verdicts yet.
	overview *view
	result   compare.Result
}

// windows visits a period window by window. They begin at full hours.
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
		if err := visit(next); err != nil {
			return err
		}
		from = part.To
		current = compare.Unknown
		if len(slices.Concat(next.ups...)) > 0 { // so that a long gap is refilled from one server
			current = next.site.CurrentAt(part.To - compare.MarginMax)
		}
	}
	return nil
}

// withMargin widens a period, but not into the future.
func (w *walk) withMargin(p compare.Period, margin int64) compare.Period {
	return compare.Period{From: p.From - margin, To: max(p.To, min(p.To+margin, w.options.Now().UnixMilli()))}
}

// weightMax returns the bound on the series of a window, or 0 if it cannot be divided.
func (w *walk) weightMax() int {
	if w.length > windowMin {
		return upWeightMax
	}
	return 0
}

func (w *walk) readWindow(ctx context.Context, p compare.Period, current int) (*window, error) {
	next := &window{walk: w, period: p, sendsUp: map[string]bool{}}
	if err := next.readUps(ctx); err != nil {
		return nil, err
	}
	v := next.overview
	ups := compare.Ups{Period: v.Seen, Servers: next.ups, Current: current}
	newSite := func() *compare.Site {
		ups.Stored = slices.Concat(v.Stored, v.Substitutes)
		next.site = compare.NewSite(ups)
		return next.site
	}
	// Where `up` is not stored, only other series show whose scrapes are, and under which labels.
	if w.needsSample || len(v.Stored) == 0 || len(newSite().Compare(v.View).Absences) > 0 {
		chosen, err := next.chooseSample(ctx)
		if err != nil {
			return nil, err
		}
		others, err := w.readSparse(ctx, chosen, v.Seen, w.weightMax())
		if err != nil {
			return nil, err
		}
		ups.Others = others.Servers
		v.Stored = append(v.Stored, others.Stored...)
		for i := range v.Servers {
			v.Servers[i] = slices.Concat(others.Servers[i], v.Servers[i])
		}
	}
	var err error
	next.result, err = w.compareWithSubstitutes(ctx, v, newSite)
	return next, err
}

func (w *window) readUps(ctx context.Context) error {
	seen := w.withMargin(w.period, compare.MarginMax)
	for _, s := range w.servers {
		read := s.newRead(seen, isUp)
		read.Name = func(set labels.Labels) (compare.Series, bool) { return s.name(set), true }
		read.WeightMax = w.weightMax()
		list, err := s.Read(ctx, read)
		if err != nil {
			return err
		}
		w.ups = append(w.ups, list)
		for i := range list {
			if !list[i].Labels.IsEmpty() {
				w.sendsUp[list[i].Job()] = true
			}
		}
	}
	stored, err := w.queryStored(ctx, fetch.Query{Period: seen}, slices.Concat(w.ups...))
	w.overview = &view{View: compare.View{Period: w.period, Seen: seen, Servers: slices.Clone(w.ups), Stored: stored}, isSparse: true}
	return err
}

// instances returns the values of the label instance: those that have no `up`, with the empty one, and the others.
func (w *window) instances(ctx context.Context) (others, ofTargets []string, err error) {
	hasUp := map[string]bool{}
	for _, list := range w.ups {
		for i := range list {
			hasUp[list[i].Instance()] = true
		}
	}
	if others, err = w.labelValues(ctx, model.InstanceLabel, w.period); err != nil {
		return nil, nil, err
	}
	others = slices.DeleteFunc(append(others, ""), func(instance string) bool { return hasUp[instance] })
	return others, slices.Sorted(maps.Keys(hasUp)), nil
}
