package backlog

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// periodLength is how much of the log, by the time of its acceptance, a Survey sums up in one period.
const periodLength = time.Minute

// Survey knows the sample times in a destination's backlog. It reads each entry once, and only when it is asked.
type Survey struct {
	Log Log

	mu      sync.Mutex
	readTo  uint64
	periods []period
	groups  map[fsm.GroupID]uint64 // the index of each group's last batch
}

type period struct {
	first, last    uint64 // indexes
	began          int64  // when its first batch was accepted
	oldest, newest int64
}

// Extent is what a part of the log holds. It may include up to a period before and behind that part.
type Extent struct {
	Oldest, Newest int64 // sample times; without samples, the highest and the lowest number
	Groups         []fsm.GroupID
}

// Extent describes the entries behind the index after, up to the index to. after must never become lower.
func (s *Survey) Extent(ctx context.Context, after, to uint64) (Extent, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.periods = slices.DeleteFunc(s.periods, func(p period) bool { return p.last <= after })
	maps.DeleteFunc(s.groups, func(_ fsm.GroupID, last uint64) bool { return last <= after })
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
	e := Extent{math.MaxInt64, math.MinInt64, slices.Collect(maps.Keys(s.groups))}
	for _, p := range s.periods {
		if p.first <= to {
			e.Oldest, e.Newest = min(e.Oldest, p.oldest), max(e.Newest, p.newest)
		}
	}
	return e, nil
}

func (s *Survey) add(b *Batch) {
	if n := len(s.periods); n == 0 || IsLater(b.Time, s.periods[n-1].began, periodLength) {
		s.periods = append(s.periods, period{first: b.Index, began: b.Time, oldest: math.MaxInt64, newest: math.MinInt64})
	}
	p := &s.periods[len(s.periods)-1]
	p.last, p.oldest, p.newest = b.Index, min(p.oldest, b.Counts.MinTime), max(p.newest, b.BelievedTime())
	if s.groups == nil {
		s.groups = map[fsm.GroupID]uint64{}
	}
	s.groups[b.Group] = b.Index
}
