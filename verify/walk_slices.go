package verify

import (
	"context"
	"errors"
	"slices"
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
func (w *Window) compareSlice(ctx context.Context, s slice) (compare.Result, error) {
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
func (w *Window) readSlice(ctx context.Context, s slice, seen compare.Period) (servers [][]compare.Series, weight int, err error) {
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

// UseResult takes the result of a slice.
type UseResult func(context.Context, compare.Result) error

// compareWhole compares all of a slice, in as many parts as its size needs. It halves the instances of a slice that is
// too large, and divides a single instance by series. use gets the result of each part.
func (w *Window) compareWhole(ctx context.Context, s slice, use UseResult) error {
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

// Sweep says what to do with all slices of a window.
type Sweep struct {
	Selectors [][]*labels.Matcher
	Use       UseResult          // several calls may run at once
	Progress  func(done float64) // of the window
}

// Sweep compares the series of all instances. It runs one more worker than there may be concurrent reads, so that the
// servers are not idle while the storage is queried. Instances without `up` differ in size from targets, so they get
// their own slices.
func (w *Window) Sweep(ctx context.Context, s Sweep) error {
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
