package plan_test

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/fixture"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/plan"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var group = fsm.GroupID{Tenant: "t", Name: "g"}

// session runs a planner, and keeps the requests that it offers. They hang until the test releases them.
type session struct {
	*fixture.Log
	deps     plan.Deps
	released chan struct{}

	mu      sync.Mutex
	offered []*payload.Request
}

func newSession(t *testing.T) *session {
	s := &session{Log: fixture.NewLog(t), released: make(chan struct{})}
	s.deps = plan.Deps{
		Log: s.Log.Log, Lane: backlog.CommonLane(fixture.Destination), Filter: s.Filter(),
		Pace:       flow.NewPace(flow.Limits{Samples: 100_000, Bytes: 1 << 20, Shards: 16}),
		Health:     flow.NewHealth(slog.New(slog.DiscardHandler), time.Now, flow.NewEvidence()),
		Repeats:    &probe.Repeats{Profile: profile.New(profile.Declared{AcceptsRepeats: profile.No})},
		Budget:     &plan.Budget{},
		Logger:     slog.New(slog.DiscardHandler),
		Allowances: func() plan.Allowances { return plan.Allowances{} },
		MaxSpan:    func(*backlog.Batch) time.Duration { return 0 },
		AwaitLanes: func(context.Context, []*payload.Account, int64) error { return nil },
		AgeFloor:   func(fsm.GroupID) int64 { return math.MinInt64 },
		Offer:      s.offer,
	}
	return s
}

func (s *session) start(t *testing.T) {
	at := s.Registered().Cursor
	raft := cursor.Raft{State: s.State, Node: s.Log, Now: time.Now, HasLittleRoom: func() bool { return false }}
	running, ctx := errgroup.WithContext(t.Context())
	s.deps.Tasks = running
	s.deps.Committer = cursor.NewCommitter(raft, s.deps.Lane, at, nil)
	running.Go(func() error { return s.deps.Committer.Run(ctx) })
	running.Go(func() error { return plan.Run(ctx, s.deps, at) })
	t.Cleanup(func() { expect.Error(t, running.Wait(), context.Canceled, "") })
}

func (s *session) offer(ctx context.Context, r *payload.Request) (uint64, error) {
	s.mu.Lock()
	s.offered = append(s.offered, r)
	s.mu.Unlock()
	select {
	case <-s.released:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	samples := r.Counts().Samples()
	r.Count(samples, "")
	return samples, nil
}

// after returns the requests that have been offered when some more time has passed.
func (s *session) after(d time.Duration) []*payload.Request {
	time.Sleep(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offered
}

func TestRequestWaitsOnlyForEarlierOnesWithItsSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(t)
		now := time.Now()
		s.Write(group, now, "a")
		s.Write(group, now.Add(time.Second), "a")
		s.Write(group, now.Add(time.Second), "b")
		s.Write(fsm.GroupID{Tenant: "other", Name: "g"}, now, "a")
		s.start(t)
		samples := map[string]uint64{}
		for _, r := range s.after(time.Minute) {
			samples[r.Tenant] += r.Counts().Samples()
		}
		expect.Equal(t, "samples of the tenant in flight", samples["t"], 2)
		expect.Equal(t, "samples of the other tenant in flight", samples["other"], 1)
		close(s.released)
		expect.Equal(t, "requests in the end", len(s.after(time.Minute)), 3)
		expect.Equal(t, "delivered", s.Registered().Delivered, 4)
	})
}

func TestNothingIsPlannedFarAheadOfARequestThatHasNotEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(t)
		s.Write(group, time.Now().Add(-40*time.Minute), "a")
		s.Write(group, time.Now(), "b")
		s.start(t)
		expect.Equal(t, "requests while the old one hangs", len(s.after(time.Hour)), 1)
		close(s.released)
		expect.Equal(t, "requests in the end", len(s.after(time.Minute)), 2)
	})
}

// The configured window may be wrong. Then the storage refuses what lies an hour before its newest sample.
func TestLateGroupStaysWithinTheHeadDespiteAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(t)
		s.deps.OutOfOrderWindow = 2 * time.Hour
		first := time.Now().Add(-10 * time.Minute)
		s.Write(group, first, "a")
		s.Write(fsm.GroupID{Tenant: "t", Name: "late"}, first.Add(-58*time.Minute), "b")
		s.Write(group, first.Add(4*time.Minute), "c")
		s.start(t)
		inFlight := uint64(0)
		for _, r := range s.after(time.Minute) {
			inFlight += r.Counts().Samples()
		}
		expect.Equal(t, "samples in flight while the late one hangs", inFlight, 2)
		close(s.released)
		s.after(time.Minute)
		expect.Equal(t, "delivered", s.Registered().Delivered, 3)
	})
}

func TestBacklogIsRegroupedOnlyWhereRepeatsAreAccepted(t *testing.T) {
	const scrapes = 100
	for accepts, want := range map[profile.Fact]int{profile.No: scrapes, profile.Yes: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := newSession(t)
			s.deps.Repeats.Profile = profile.New(profile.Declared{AcceptsRepeats: accepts})
			for range scrapes {
				s.Write(group, time.Now(), "a", "b")
				time.Sleep(time.Second)
			}
			close(s.released)
			s.start(t)
			expect.Equal(t, "requests", len(s.after(time.Minute)), want)
			expect.Equal(t, "delivered", s.Registered().Delivered, 2*scrapes)
		})
	}
}

func TestDeadlineCountsFromTheFirstBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession(t)
		s.deps.Deadline = time.Minute
		s.Write(group, time.Now(), "a")
		time.Sleep(40 * time.Second)
		s.start(t)
		expect.Equal(t, "requests before the deadline", len(s.after(19*time.Second)), 0)
		expect.Equal(t, "requests after it", len(s.after(2*time.Second)), 1)
	})
}

func TestLaneThatGetsNothingAcceptedPlansNoFurtherAmongTooMany(t *testing.T) {
	for lanes, want := range map[int]int{fsm.TenantsMax: 2, fsm.TenantsMax + 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := newSession(t)
			s.deps.Share = plan.NewShare()
			s.deps.Share.SetLanes(lanes)
			s.start(t)
			s.Write(group, time.Now(), "a")
			time.Sleep(time.Minute)
			s.Write(fsm.GroupID{Tenant: "t", Name: "sibling"}, time.Now(), "a")
			expect.Equal(t, "requests", len(s.after(time.Minute)), want)
		})
	}
}
