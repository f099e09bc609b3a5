package verify

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// A slice contains all series of some instances, if they fit, so that each scrape is judged as a whole.
// Weights are per server.
const (
	sliceWeight       = 200_000
	sliceInstancesMax = 200
)

// sliceSize adapts the number of instances per slice to the weights seen so far.
type sliceSize struct {
	weight    int // to aim at
	mu        sync.Mutex
	instances int
}

// weightMax returns the weight at which the read of a slice is aborted, so that the slice can be divided.
func (s *sliceSize) weightMax() int { return s.weight * 5 / 2 }

// get returns how many instances the next slice should have.
func (s *sliceSize) get() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.instances, 1)
}

// learn sets the number of instances per slice so that the next slice has about the intended weight, given that this
// many instances had this weight. The number grows at most fourfold, because the next instances may be larger.
func (s *sliceSize) learn(instances, weight int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.instances = min(instances*s.weight/max(weight, 1), 4*max(instances, s.instances), sliceInstancesMax)
}

// slice says which series to compare, and when.
type slice struct {
	instances []string
	period    compare.Period
	selectors [][]*labels.Matcher // empty: all series
	// part has the matchers of one part of an instance that is too large for a slice.
	part        []*labels.Matcher
	isUnbounded bool
	withheld    map[compare.Scrape]compare.Kind // by the other parts
}

// matchers returns the matchers for the slice's instances and, if it is one part of a large instance, for that part.
func (s *slice) matchers() []*labels.Matcher {
	return append(slices.Clone(s.part), fetch.OneOf(model.InstanceLabel, s.instances...))
}

// compareSlice reads a slice with its margins from the servers and the storage, compares it, and has the judge decide
// on its absences. It returns fetch.ErrTooMuch if the slice is too large. In either case, the weight that it has read
// adjusts the size of the next slices.
func (w *window) compareSlice(ctx context.Context, s slice) (compare.Result, error) {
	seen := w.withMargin(s.period, w.Site.Margin())
	servers, weight, err := w.readSlice(ctx, s, seen)
	if errors.Is(err, fetch.ErrTooMuch) {
		w.size.learn(len(s.instances), w.size.weightMax())
	}
	if err != nil {
		return compare.Result{}, err
	}
	w.size.learn(len(s.instances), weight)
	v := &compare.View{Period: s.period, Seen: seen, Servers: servers, Withheld: s.withheld, IsSparse: len(s.part) > 1}
	if v.Stored, err = w.group.QueryStored(ctx, fetch.Query{Period: seen, IsNarrow: v.IsSparse}, slices.Concat(servers...)); err != nil {
		return compare.Result{}, err
	}
	result, err := w.compareWithSubstitutes(ctx, v, func() *compare.Site { return w.Site })
	if err != nil {
		return result, err
	}
	return w.judge.Decide(ctx, v, w.Site, result)
}

// readSlice reads the series of a slice from each server, and returns them with the weight of the largest server's
// share. A series that matches several selectors is returned once. Unless the slice is unbounded, it returns
// fetch.ErrTooMuch if a server has too much. It waits until fewer than Options.Reads reads are running.
func (w *window) readSlice(ctx context.Context, s slice, seen compare.Period) (servers [][]compare.Series, weight int, err error) {
	w.reading <- struct{}{}
	defer func() { <-w.reading }()
	selectors := s.selectors
	if len(selectors) == 0 {
		selectors = [][]*labels.Matcher{nil}
	}
	for _, server := range w.group.Servers {
		var all []compare.Series
		isRead := map[uint64]bool{}
		for _, matchers := range selectors {
			read := server.NewRead(seen, slices.Concat(matchers, s.matchers())...)
			if !s.isUnbounded {
				read.WeightMax = max(w.size.weightMax()-fetch.Weight(all), 1)
			}
			list, err := server.Read(ctx, read)
			if err != nil {
				return nil, 0, err
			}
			for i := range list {
				if key := list[i].Own.Hash(); !isRead[key] {
					isRead[key] = true
					all = append(all, list[i])
				}
			}
		}
		servers, weight = append(servers, all), max(weight, fetch.Weight(all))
	}
	return servers, weight, nil
}

// useResult takes the result of a slice.
type useResult func(context.Context, compare.Result) error

// compareWhole compares all of a slice, in as many parts as its size needs. It halves the instances of a slice that is
// too large, and divides a single instance by series. use gets the result of each part.
func (w *window) compareWhole(ctx context.Context, s slice, use useResult) error {
	result, err := w.compareSlice(ctx, s)
	if err == nil {
		return use(ctx, result)
	}
	if !errors.Is(err, fetch.ErrTooMuch) {
		return err
	}
	if len(s.instances) == 1 {
		return w.compareLargeInstance(ctx, s, use)
	}
	for half := range slices.Chunk(s.instances, (len(s.instances)+1)/2) {
		s.instances = half
		if err := w.compareWhole(ctx, s, use); err != nil {
			return err
		}
	}
	return nil
}

// sweep says what to do with all slices of a window.
type sweep struct {
	Selectors [][]*labels.Matcher
	Use       useResult          // several calls may run at once
	Progress  func(done float64) // of the window
}

// sweep compares the series of all instances. It runs one more worker than there may be concurrent reads, so that the
// servers are not idle while the storage is queried. Instances without `up` differ in size from targets, so they get
// their own slices.
func (w *window) sweep(ctx context.Context, s sweep) error {
	others, ofTargets, err := w.instances(ctx)
	if err != nil {
		return err
	}
	begun := 0
	for _, instances := range [][]string{others, ofTargets} {
		var mu sync.Mutex
		take := func() (taken []string) {
			mu.Lock()
			defer mu.Unlock()
			s.Progress(float64(begun) / float64(len(others)+len(ofTargets)))
			n := min(w.size.get(), len(instances))
			taken, instances, begun = instances[:n], instances[n:], begun+n
			return taken
		}
		workers, ctx := errgroup.WithContext(ctx)
		for range cap(w.reading) + 1 {
			workers.Go(func() error {
				for taken := take(); len(taken) > 0; taken = take() {
					if err := w.compareWhole(ctx, slice{instances: taken, period: w.Period, selectors: s.Selectors}, s.Use); err != nil {
						return err
					}
				}
				return nil
			})
		}
		if err := workers.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// compareLargeInstance compares an instance that is too large for a slice, such as kube-state-metrics, in parts.
//
// A single counter that would decrease rules out a standby's whole scrape. So if a standby's scrapes are needed, all
// parts are compared once before any result is used. That first pass only collects the withheld scrapes, which then
// apply to all parts.
func (w *window) compareLargeInstance(ctx context.Context, s slice, use useResult) error {
	parts, err := w.divide(ctx, s, model.MetricNameLabel)
	if err != nil {
		return err
	}
	s.isUnbounded = true
	s.withheld = maps.Clone(w.result.Withheld)
	passes := []useResult{use}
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
func (w *window) divide(ctx context.Context, s slice, label string) (parts [][]*labels.Matcher, err error) {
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
func (w *window) divideByAnyLabel(ctx context.Context, s slice) ([][]*labels.Matcher, error) {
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
func (w *window) countSeries(ctx context.Context, s slice, label string) (map[string]int, error) {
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
func (w *window) listSlice(ctx context.Context, s slice, visit func(server int, series *compare.Series)) error {
	w.reading <- struct{}{}
	defer func() { <-w.reading }()
	return w.group.List(ctx, s.period, s.matchers(), visit)
}

// seriesPerSlice returns how many series of an instance fit into a slice. It estimates their samples from the
// instance's scrape interval, and aims at twice the usual weight of a slice.
func (w *window) seriesPerSlice(s slice) int {
	interval := int64(15 * second) // if it has no `up`
	for _, up := range slices.Concat(w.Ups...) {
		if up.Instance() == s.instances[0] {
			interval = min(interval, up.Interval())
		}
	}
	samples := int(s.period.Widen(w.Site.Margin()).Length() / interval)
	return max(2*w.size.weight/(fetch.SeriesWeight+samples), 1)
}
