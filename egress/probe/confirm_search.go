package probe

import (
	"context"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// lookBackFirst is the range of sample time that is searched first for a step. Most series have a sample in it.
	lookBackFirst = 16 * time.Second
	// logSearchBytes bounds the bodies that are decoded to find references which an earlier leader has delivered.
	logSearchBytes = 64 << 20
)

// search finds the samples of some series in batches.
type search struct {
	decoder *payload.Decoder
	series  map[fsm.GroupID][]*testSeries
}

// newSearch returns a search for the samples of some series in batches of the log. It indexes the series by
// group, so that the batches of other groups are not decoded.
func (f *Finder) newSearch(series []*testSeries) *search {
	s := &search{decoder: f.Filter.NewDecoder(), series: map[fsm.GroupID][]*testSeries{}}
	for _, r := range series {
		id := r.sample.Group()
		s.series[id] = append(s.series[id], r)
	}
	return s
}

// visit calls found for each sample in b that belongs to a wanted series. Once found returns true, that series is no
// longer wanted.
func (s *search) visit(b *backlog.Batch, found func(r *testSeries, at int64, sample func() *payload.Request) (isDone bool)) {
	wanted := s.series[b.Group]
	if b.Kind != backlog.Accepted || len(wanted) == 0 {
		return
	}
	c := s.decoder.Contents(b)
	for _, series := range c.Series {
		identity := c.Identity(series)
		wanted = slices.DeleteFunc(wanted, func(r *testSeries) bool {
			if r.identity != identity || !r.isOfKind(series) {
				return false
			}
			for _, at := range c.Times(series) {
				if found(r, at, func() *payload.Request { return c.Single(series, at) }) {
					return true
				}
			}
			return false
		})
	}
	s.series[b.Group] = wanted
	if len(wanted) == 0 {
		delete(s.series, b.Group)
	}
}

// left returns the series whose wanted sample has not been found in the visited batches.
func (s *search) left() (list []*testSeries) {
	for _, series := range s.series {
		list = append(list, series...)
	}
	return list
}

// findOlderReferences searches the delivered part of the log for older samples of the given series, and makes them
// references. Without it, a new leader would have to deliver part of the backlog before it had a reference that is old
// enough to test the window.
func (t *WindowTest) findOlderReferences(ctx context.Context, series []*testSeries) {
	// Looking back by the backlog's length saves all steps but one.
	length := min(t.finder.Log.State.Applied()-t.need.After, t.need.After-min(t.claim.OwnAfter, t.need.After))
	t.claim.keepFoundInLog(series, t.finder.findOlder(ctx, series, t.need.After, length, t.oldestReference()))
}

// findOlder replaces the sample of each series by its oldest delivered one from the time from on. It reads the given
// number of entries before the index limit, and returns the series that have no older sample there.
func (f *Finder) findOlder(ctx context.Context, series []*testSeries, limit, entries uint64, from int64) []*testSeries {
	s, decoded := f.newSearch(series), 0
	for b, err := range f.Log.Delivered(ctx, f.Lane.Destination, limit-min(entries, limit), limit) {
		if err != nil || len(s.series) == 0 || decoded > logSearchBytes { // the log may have been cut meanwhile
			break
		}
		if b.Counts.MaxTime < from {
			continue
		}
		decoded += len(b.Body)
		s.visit(b, func(r *testSeries, at int64, sample func() *payload.Request) bool {
			if at < from || at >= r.at {
				return false
			}
			r.sample = sample()
			r.at = at
			return true
		})
	}
	return s.left()
}

// keepFoundInLog keeps the older samples that a search of the log has found as references. It marks the database of
// every series as searched, so that the log is not read for it again.
func (c *Claim) keepFoundInLog(series, notFound []*testSeries) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range series {
		d := c.databases[c.scopeOf(r.reference)]
		if d == nil {
			continue
		}
		d.isLogSearched = true
		if !slices.Contains(notFound, r) {
			d.keep(r.reference)
		}
	}
}

// findFirstSteps gives each series its first waiting sample as its step. It returns those that have none at
// the beginning of the backlog.
func (t *WindowTest) findFirstSteps(ctx context.Context, series []*testSeries) (ended []*testSeries, err error) {
	upTo := t.need.Oldest + successorWithin.Milliseconds()
	_, limit := t.need.Survey.Locate(t.need.Oldest, upTo)
	s := t.finder.newSearch(series)
	err = t.finder.forEachBatch(ctx, t.need.After, limit, func(b *backlog.Batch) bool {
		s.visit(b, func(r *testSeries, at int64, sample func() *payload.Request) bool {
			if at > r.newest && at <= upTo {
				r.step = sample()
				r.stepAt = at
			}
			return at <= upTo
		})
		return len(s.series) > 0
	})
	return s.left(), err
}

// findSteps sets the step of each series to its newest sample at or before upTo, if that is newer than what the storage
// has. It searches backwards from upTo in growing ranges of time, so that usually only a few batches are decoded.
func (t *WindowTest) findSteps(ctx context.Context, series []*testSeries, upTo int64) error {
	to := upTo
	for back := lookBackFirst; back < 4*successorWithin; back *= 4 {
		series = slices.DeleteFunc(slices.Clone(series), func(r *testSeries) bool { return r.reached() >= to })
		if len(series) == 0 {
			break
		}
		from := upTo - back.Milliseconds()
		after, limit := t.need.Survey.Locate(from, to)
		s := t.finder.newSearch(series)
		err := t.finder.forEachBatch(ctx, max(after, t.need.After), limit, func(b *backlog.Batch) bool {
			if b.Counts.MaxTime < from || b.Counts.MinTime > to {
				return true
			}
			s.visit(b, func(r *testSeries, at int64, sample func() *payload.Request) bool {
				if at > r.reached() && at <= upTo {
					r.step = sample()
					r.stepAt = at
				}
				return false
			})
			return true
		})
		if err != nil {
			return err
		}
		to = from
	}
	return nil
}

// reached returns the time of the series' newest sample in the storage once the pending step, if any, is delivered.
func (r *testSeries) reached() int64 {
	if r.step != nil {
		return r.stepAt
	}
	return r.newest
}
