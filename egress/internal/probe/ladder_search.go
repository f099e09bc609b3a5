package probe

import (
	"context"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// lookBackFirst is the sample time in which a step is looked for at first: most series have a sample in it.
	lookBackFirst = 16 * time.Second
	// recallBytes bounds the bodies that are decoded to find witnesses which an earlier leader has delivered.
	recallBytes = 64 << 20
)

// search finds the samples of some rails' series in batches.
type search struct {
	decoder *payload.Decoder
	rails   map[fsm.GroupID][]*rail
}

func (l *Ladder) newSearch(rails []*rail) *search {
	s := &search{decoder: l.lookout.Filter.NewDecoder(), rails: map[fsm.GroupID][]*rail{}}
	for _, r := range rails {
		id := r.sample.Group()
		s.rails[id] = append(s.rails[id], r)
	}
	return s
}

// visit calls found for each sample of a batch that belongs to a rail. If that returns true, the rail is done.
func (s *search) visit(b *backlog.Batch, found func(r *rail, at int64, sample func() *payload.Request) (isDone bool)) {
	rails := s.rails[b.Group]
	if b.Kind != backlog.Accepted || len(rails) == 0 {
		return
	}
	c := s.decoder.Contents(b)
	for _, series := range c.Series {
		identity := c.Identity(series)
		rails = slices.DeleteFunc(rails, func(r *rail) bool {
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
	s.rails[b.Group] = rails
	if len(rails) == 0 {
		delete(s.rails, b.Group)
	}
}

// left returns the rails that are not done.
func (s *search) left() (list []*rail) {
	for _, rails := range s.rails {
		list = append(list, rails...)
	}
	return list
}

// recall looks in the delivered part of the log for older samples of some rails' series, and makes them witnesses. So a
// new leader need not deliver a foothold first, as far as the log still has what the last one delivered.
func (l *Ladder) recall(ctx context.Context, rails []*rail) {
	log, from := l.lookout.Log, l.oldestWitness()
	length := min(log.State.Applied()-l.need.After, l.need.After) // as much as the backlog has saves all steps but one
	s, decoded := l.newSearch(rails), 0
	for b, err := range log.Delivered(ctx, l.lookout.Lane.Destination, l.need.After-length, l.need.After) {
		if err != nil || len(s.rails) == 0 || decoded > recallBytes { // the log may have been cut meanwhile
			break
		}
		if b.Counts.MaxTime < from {
			continue
		}
		decoded += len(b.Body)
		s.visit(b, func(r *rail, at int64, sample func() *payload.Request) bool {
			if at < from || at >= r.at {
				return false
			}
			r.sample = sample()
			r.at = at
			return true
		})
	}
	l.claim.noteRecalled(rails, s.left())
}

func (c *Claim) noteRecalled(rails, notFound []*rail) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range rails {
		d := c.databases[c.subjectOf(r.witness)]
		if d == nil {
			continue
		}
		d.isRecalled = true
		if !slices.Contains(notFound, r) {
			d.keep(r.witness)
		}
	}
}

// findFirstSteps gives each rail the first waiting sample of its series as its step. It returns those that have none at
// the beginning of the backlog.
func (l *Ladder) findFirstSteps(ctx context.Context, rails []*rail) (ended []*rail, err error) {
	upTo := l.need.Oldest + successorWithin.Milliseconds()
	_, limit := l.need.Survey.Locate(l.need.Oldest, upTo)
	s := l.newSearch(rails)
	err = l.lookout.look(ctx, l.need.After, limit, func(b *backlog.Batch) bool {
		s.visit(b, func(r *rail, at int64, sample func() *payload.Request) bool {
			if at > r.newest && at <= upTo {
				r.step = sample()
				r.stepAt = at
			}
			return at <= upTo
		})
		return len(s.rails) > 0
	})
	return s.left(), err
}

// findSteps gives each rail the newest sample of its series up to a time as its step, if the storage has none so new.
func (l *Ladder) findSteps(ctx context.Context, rails []*rail, upTo int64) error {
	to := upTo
	for back := lookBackFirst; back < 4*successorWithin; back *= 4 {
		rails = slices.DeleteFunc(slices.Clone(rails), func(r *rail) bool { return r.reached() >= to })
		if len(rails) == 0 {
			break
		}
		from := upTo - back.Milliseconds()
		after, limit := l.need.Survey.Locate(from, to)
		s := l.newSearch(rails)
		err := l.lookout.look(ctx, max(after, l.need.After), limit, func(b *backlog.Batch) bool {
			if b.Counts.MaxTime < from || b.Counts.MinTime > to {
				return true
			}
			s.visit(b, func(r *rail, at int64, sample func() *payload.Request) bool {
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

// reached returns the time that the series has at the storage after the next step.
func (r *rail) reached() int64 {
	if r.step != nil {
		return r.stepAt
	}
	return r.newest
}
