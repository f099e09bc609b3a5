package send

import (
	"context"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// ageFloor is a group's verdict.AgeFloor, which Sender.mu guards.
type ageFloor struct {
	verdict.AgeFloor
	searching chan struct{} // has a value during a search
}

// ageFloorOf returns a group's age floor. The caller holds s.mu.
func (s *Sender) ageFloorOf(id fsm.GroupID) *ageFloor {
	if s.floors[id] == nil {
		s.floors[id] = &ageFloor{searching: make(chan struct{}, 1)}
	}
	return s.floors[id]
}

// withAgeFloor calls do with a group's age floor, while it holds the lock.
func (s *Sender) withAgeFloor(id fsm.GroupID, do func(f *ageFloor, now time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s.ageFloorOf(id), time.Now())
}

// recordAcceptedAges is called for an accepted request.
func (s *Sender) recordAcceptedAges(r *payload.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range r.Pieces {
		if p.Counts.Floats > 0 { // see hasFloat
			s.ageFloorOf(p.Account.Group).RecordDelivered(p.Counts.MinTime, p.Counts.MaxTime, time.Now())
		}
	}
}

// AgeFloor returns the time up to which a group's samples need not be sent, because they are too old.
func (s *Sender) AgeFloor(id fsm.GroupID) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.floors[id]; f != nil {
		return f.UnsentUpTo(time.Now())
	}
	return verdict.NoAgeFloor
}

// holdUnsent carries out the verdict before an attempt. Its samples count as too old, so that the log holds them.
func (s *Sender) holdUnsent(p *part) {
	if p.state.MayStayUnsent() {
		p.request.DropTooOld(s.AgeFloor)
	}
}

// holdOldest counts the samples of a part up to a verdict's time as too old, so that the log holds them.
func (s *Sender) holdOldest(p *part, v verdict.Verdict, a client.Answer) {
	s.Raft.Drops.Record(fsm.DroppedTooOld, a)
	p.request.DropTooOld(func(fsm.GroupID) int64 { return v.UpTo })
	p.state.WasAtEdge = true
}

// mayHoldUnsent reports whether this lane may pass samples without sending them. A
// replay sends everything, so that it can undo a wrong age floor, and no live sample waits for late batches.
func (s *Sender) mayHoldUnsent() bool {
	purpose := s.Finder.Lane.Purpose
	return purpose != backlog.Replay && purpose != backlog.Late
}

// hasFloat reports whether the response to r can show the edge of the window. A window may not cover native
// histograms, and by default Cortex acknowledges them at any age without storing them.
func hasFloat(r *payload.Request) bool { return r.Counts().Floats > 0 }

// findAgeFloor carries out that verdict after response a has refused r, and returns the age floor of r's group. Only one
// request of a group searches at a time, and the others use its result.
func (s *Sender) findAgeFloor(ctx context.Context, r *payload.Request, a client.Answer) (int64, error) {
	id := r.Group()
	var refused verdict.TooOldRequest
	var searching chan struct{}
	s.withAgeFloor(id, func(f *ageFloor, now time.Time) {
		refused = f.Describe(r.Counts().MinTime, now)
		searching = f.searching
	})
	select {
	case searching <- struct{}{}:
		defer func() { <-searching }()
	case <-ctx.Done():
		return verdict.NoAgeFloor, context.Cause(ctx)
	}
	_, limit, _ := s.Finder.Lane.Position(s.Raft.State)
	var search verdict.Search
	s.withAgeFloor(id, func(f *ageFloor, now time.Time) {
		search = f.ChooseSearch(refused, r.Pieces[0].Account.Index, limit, now)
	})
	if search == verdict.NoSearch {
		return s.AgeFloor(id), nil
	}
	probed, err := s.searchAges(ctx, search, r)
	if probed.IsTooOld {
		s.Raft.Drops.Record(fsm.DroppedTooOld, a)
	}
	s.withAgeFloor(id, func(f *ageFloor, now time.Time) { f.EndSearch(search, refused, probed, now) })
	return s.AgeFloor(id), err
}

// searchAges sends the probes of a search. The result is empty if the search ends before its first age probe.
func (s *Sender) searchAges(ctx context.Context, search verdict.Search, r *payload.Request) (verdict.Probed, error) {
	c, err := r.Pieces[0].Decode(r.Protocol)
	if err != nil || c.Counts.Samples() == 0 {
		return verdict.Probed{}, err
	}
	chosen := c.Spread(verdict.SinglesMany)
	var from int64
	s.withAgeFloor(r.Group(), func(f *ageFloor, now time.Time) {
		f.BeginSearch(search, now)
		from = f.LastEdge()
	})
	if search == verdict.FromSamples {
		from = chosen[0].Oldest
		if areTooOld, err := s.areSinglesTooOld(ctx, r, c, chosen); !areTooOld {
			return verdict.Probed{}, err
		}
	}
	probed := verdict.ProbeAges(from, func(at int64) client.Answer {
		return s.sendAgeProbe(ctx, c, chosen[0], at, r.Protocol)
	})
	return probed, context.Cause(ctx)
}

// areSinglesTooOld sends single real samples of r, whose first piece is c, and reports whether all are too old.
func (s *Sender) areSinglesTooOld(
	ctx context.Context, r *payload.Request, c *payload.Contents, chosen []payload.Series,
) (bool, error) {
	probes := singleSampleProbes(c, chosen, false)
	if r.Span() == 0 { // the pieces share no series, so these overtake nothing
		for other := range r.With(r.Pieces[1:]...).Decode() {
			probes = append(probes, singleSampleProbes(other, other.Spread(1), false)...)
		}
	}
	probes = slices.DeleteFunc(probes, func(probe *payload.Request) bool { return !hasFloat(probe) })
	if len(probes) == 0 {
		return false, nil
	}
	answers, err := s.sendUntilVerdict(ctx, probes...)
	return err == nil && verdict.AreAllTooOld(answers), err
}

// probeOldest sends an age probe for the oldest sample of a request that was refused as too old. The finding is Alike if
// that time is too old for any series, and not only for one that has newer samples.
func (s *Sender) probeOldest(ctx context.Context, in *payload.Inspection) verdict.Finding {
	c, oldest := in.Oldest()
	if c == nil || !hasFloat(c.Single(oldest, oldest.Oldest)) {
		return verdict.Mixed
	}
	if !verdict.IsTooOld(s.sendAgeProbe(ctx, c, oldest, oldest.Oldest, in.Request.Protocol)) {
		return verdict.Mixed
	}
	return verdict.Alike
}

// hasLeftWindow reports whether a delivered sample was refused on its repeat because the edge of the window has passed
// it. A storage also calls a repeat too old if its series has much newer samples. An age probe tells the two apart, but
// it leaves a test series in the second case, so it is sent only near a known edge.
func (s *Sender) hasLeftWindow(ctx context.Context, sample *payload.Request, a client.Answer) bool {
	return verdict.IsTooOld(a) && s.isNearEdge() && s.probeOldest(ctx, sample.Inspect()) == verdict.Alike
}

// isNearEdge looks at all groups, because the one that found the edge may not be the one whose sample is repeated.
func (s *Sender) isNearEdge() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.floors {
		if f.IsNearEdge(time.Now()) {
			return true
		}
	}
	return false
}

// sendAgeProbe makes only one attempt, because a gateway may never let the probe pass. It sends none for a time in the
// future.
func (s *Sender) sendAgeProbe(
	ctx context.Context, c *payload.Contents, like payload.Series, at int64, protocol wire.Protocol,
) client.Answer {
	probe, err := c.AgeProbe(like, at, protocol)
	if err != nil || at > s.Raft.Now().UnixMilli() {
		return client.Answer{Outcome: client.Cancelled}
	}
	a, _ := s.try(ctx, probe) // after an error, the answer neither accepts nor refuses
	return a
}
