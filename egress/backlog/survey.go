package backlog

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A Survey summarizes the log in periods. A period ends after periodEntries entries, or after periodLength of either
// acceptance time or sample time.
const periodLength, periodEntries = 5 * time.Second, 256

// Survey tracks the sample times in a destination's backlog. It reads each entry once, on demand.
type Survey struct {
	Log Log

	mu      sync.Mutex
	readTo  uint64
	periods []period
	groups  map[fsm.GroupID]presence
}

// presence holds the log indexes at which a group has batches.
type presence struct{ first, last, lastWithHistograms uint64 }

type period struct {
	first, last    uint64 // indexes
	began          int64  // when its first batch was accepted
	firstNewest    int64  // the newest sample time of that batch
	oldest, newest int64
}

// Extent summarizes a part of the log. It may include up to one period before and after that part.
type Extent struct {
	Oldest, Newest int64 // sample times; math.MaxInt64 and math.MinInt64 if there are no samples
	Groups         []fsm.GroupID
	WithHistograms []fsm.GroupID // the Groups that have native histograms
}

// Extent summarizes the entries in the index range (after, to]. after must not decrease from call to call. Entries up
// to after are forgotten, and only entries that no earlier call has seen are read from the log.
func (s *Survey) Extent(ctx context.Context, after, to uint64) (Extent, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.periods = slices.DeleteFunc(s.periods, func(p period) bool { return p.last <= after })
	maps.DeleteFunc(s.groups, func(_ fsm.GroupID, g presence) bool { return g.last <= after })
	if s.readTo = max(s.readTo, after); s.readTo < to {
		for b, err := range s.Log.Read(ctx, Lane{}, s.readTo, to) {
			if err != nil {
				return Extent{}, err
			}
			if s.readTo = b.Index; b.Kind == Accepted && b.Counts.Samples() > 0 {
				s.add(b)
			}
		}
	}
	e := Extent{Oldest: math.MaxInt64, Newest: math.MinInt64}
	for id, g := range s.groups {
		if g.first > to {
			continue
		}
		e.Groups = append(e.Groups, id)
		if g.lastWithHistograms > after {
			e.WithHistograms = append(e.WithHistograms, id)
		}
	}
	for _, p := range s.periods {
		if p.first <= to {
			e.Oldest, e.Newest = min(e.Oldest, p.oldest), max(e.Newest, p.newest)
		}
	}
	return e, nil
}

// Locate returns the range of log indexes (after, limit] that contains all samples between two times, and
// perhaps some others. Both results are zero if there are none. It considers only the entries that Extent has read.
func (s *Survey) Locate(from, to int64) (after, limit uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.periods {
		if p.newest < from || p.oldest > to {
			continue
		}
		if limit == 0 {
			after = p.first - 1
		}
		limit = p.last
	}
	return after, limit
}

// endsBefore reports whether b must start a new period of the survey, because p has reached its limit of time or
// entries. Short periods keep the survey's answers close to the requested range.
func (p *period) endsBefore(b *Batch) bool {
	hasLasted := IsLater(b.Time, p.began, periodLength) || IsLater(b.BelievedTime(), p.firstNewest, periodLength)
	return hasLasted || b.Index-p.first >= periodEntries
}

// add adds a batch with samples to the survey. It extends the last period (a summary of a few seconds of the log) or
// starts a new one, and records that the batch's group has samples, and perhaps histograms, at this index.
func (s *Survey) add(b *Batch) {
	if n := len(s.periods); n == 0 || s.periods[n-1].endsBefore(b) {
		s.periods = append(s.periods, period{
			first: b.Index, began: b.Time, firstNewest: b.BelievedTime(), oldest: math.MaxInt64, newest: math.MinInt64,
		})
	}
	p := &s.periods[len(s.periods)-1]
	p.last, p.oldest, p.newest = b.Index, min(p.oldest, b.Counts.MinTime), max(p.newest, b.BelievedTime())
	if s.groups == nil {
		s.groups = map[fsm.GroupID]presence{}
	}
	g := s.groups[b.Group]
	g.first = cmp.Or(g.first, b.Index)
	g.last = b.Index
	if b.Counts.Histograms > 0 {
		g.lastWithHistograms = b.Index
	}
	s.groups[b.Group] = g
}
