package send

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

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
	return purpose != fsm.OfReplay && purpose != fsm.OfLate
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

// walkMax bounds the samples of one series that are tried one after the other.
const walkMax = 64

// boundary searches a piece that was refused for its timestamps, for the time up to which its samples are refused.
// Dividing the piece would take requests for every time and series; this search takes a few dozen. The samples of a
// series are tried oldest first, because a storage without an out-of-order window refuses older samples once it has
// accepted one.
type boundary struct {
	sender *Sender
	piece  *payload.Contents
	whole  client.Answer
}

// find searches for the time up to which the piece's samples are refused. A binary search over the series' oldest
// samples finds it roughly, and up to n series must agree. The later samples of one series then refine the
// time, and a second series confirms it. The result is Alike with that time, or Mixed if the refusal does not follow a
// single time.
func (b boundary) find(ctx context.Context, n int) (found verdict.Finding, upTo int64, err error) {
	byOldest := slices.DeleteFunc(slices.Clone(b.piece.Series), func(s payload.Series) bool { return s.Samples == 0 })
	slices.SortStableFunc(byOldest, func(x, y payload.Series) int { return cmp.Compare(x.Oldest, y.Oldest) })
	refused, err := b.countRefusedAtOldest(ctx, byOldest)
	if err != nil || refused == 0 {
		return verdict.Mixed, 0, err
	}
	upTo = byOldest[refused-1].Oldest
	acceptedAt := int64(math.MaxInt64)
	if refused < len(byOldest) {
		acceptedAt = byOldest[refused].Oldest
	}

	// The refusal may be about some series, and not about a time.
	late := b.piece.SpreadUpTo(n, upTo)
	found, err = b.sender.compareProbes(ctx, singleSampleProbes(b.piece, late, false), b.whole)
	if err != nil || found != verdict.Alike {
		return verdict.Mixed, 0, err
	}
	walked, acceptedAt, err := b.walk(ctx, late[0], acceptedAt)
	if err != nil {
		return verdict.Mixed, 0, err
	}
	if walked > upTo || acceptedAt <= upTo {
		upTo = walked
	}
	found, err = b.confirm(ctx, late[len(late)-1], upTo)
	return found, upTo, err
}

// countRefusedAtOldest returns for how many of the sorted series the oldest sample is refused, by a binary search.
func (b boundary) countRefusedAtOldest(ctx context.Context, byOldest []payload.Series) (int, error) {
	refused, accepted := 0, len(byOldest) // those below the first are refused, those from the second on accepted
	for next := accepted - 1; refused < accepted; next = (refused + accepted) / 2 {
		at := byOldest[next].Oldest
		isRefused, err := b.isRefused(ctx, byOldest[next], at)
		if err != nil {
			return 0, err
		}
		// One series answers for all that begin at the same time.
		if isRefused {
			refused = next + 1
			for refused < accepted && byOldest[refused].Oldest == at {
				refused++
			}
		} else {
			accepted = slices.IndexFunc(byOldest, func(s payload.Series) bool { return s.Oldest == at })
		}
	}
	return refused, nil
}

// walk tries the later samples of a series whose oldest sample is refused, in order, stopping before acceptedAt. It
// returns the time of the last refused sample, and the earliest time that is now known to be accepted.
func (b boundary) walk(ctx context.Context, s payload.Series, acceptedAt int64) (int64, int64, error) {
	refusedAt := s.Oldest
	later := slices.DeleteFunc(b.piece.Times(s), func(at int64) bool { return at <= s.Oldest || at >= acceptedAt })
	slices.Sort(later)
	if len(later) > walkMax { // the rest is found with the next refusal
		acceptedAt = later[walkMax]
		later = later[:walkMax]
	}
	for _, at := range later {
		isRefused, err := b.isRefused(ctx, s, at)
		if !isRefused {
			return refusedAt, at, err
		}
		refusedAt = at
	}
	return refusedAt, acceptedAt, nil
}

// confirm checks that a second series' last sample at or before upTo is refused too. It is the only probe of the search
// that skips samples.
func (b boundary) confirm(ctx context.Context, s payload.Series, upTo int64) (verdict.Finding, error) {
	within := slices.DeleteFunc(b.piece.Times(s), func(at int64) bool { return at <= s.Oldest || at > upTo })
	if len(within) == 0 {
		return verdict.Alike, nil
	}
	return b.sender.compareProbes(ctx, []*payload.Request{b.piece.Single(s, slices.Max(within))}, b.whole)
}

// isRefused sends one sample as a probe, and reports whether it is refused in the same way as the whole piece.
func (b boundary) isRefused(ctx context.Context, s payload.Series, at int64) (bool, error) {
	found, err := b.sender.compareProbes(ctx, []*payload.Request{b.piece.Single(s, at)}, b.whole)
	return found == verdict.Alike, err
}
