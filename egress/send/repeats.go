package send

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// makeRepeatable returns the part whole if it is safe to retry, and otherwise divided into smaller requests. A request
// with several samples of a series is safe only if the storage accepts repeats. Otherwise its retry is refused as out
// of order, which can hide that one ingester has not stored its series. If that is not known yet, it first delivers one
// series as a scout, and a repeat of that series' sample then decides.
func (s *Sender) makeRepeatable(ctx context.Context, p *part) (payload.Division, error) {
	r, span := p.request, min(p.request.Span(), profile.SpanMax)
	if span == 0 || p.scout != nil {
		return r.Whole(), nil
	}
	check := func() (isSafe, isScoutDue bool) {
		c := r.Counts()
		return s.Repeats.Check(r.Tenant, span, c.MinTime, c.MaxTime)
	}
	isSafe, isScoutDue := check()
	if isScoutDue && !p.hadScout {
		lock := s.scoutLock(r.Tenant)
		select {
		case lock <- struct{}{}:
			defer func() { <-lock }()
		case <-ctx.Done():
			return payload.Division{}, context.Cause(ctx)
		}
		if _, isStillDue := check(); isStillDue {
			if err := s.sendScout(ctx, p); err != nil {
				return payload.Division{}, err
			}
		}
		isSafe, _ = check()
	}
	if !isSafe {
		if in := r.Inspect(); in.Shape.HasRepeats {
			return in.ByAge(), nil
		}
	}
	return r.Whole(), nil
}

// scoutLock returns the lock that lets a tenant have one scout at a time. Lanes do not share it: the scout of a group that
// fails is retried for ever.
func (s *Sender) scoutLock(tenant string) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.scouting) > fsm.GroupsMax {
		clear(s.scouting)
	}
	if s.scouting[tenant] == nil {
		s.scouting[tenant] = make(chan struct{}, 1)
	}
	return s.scouting[tenant]
}

// sendScout takes the float series with the most samples out of a part, and delivers it.
func (s *Sender) sendScout(ctx context.Context, p *part) error {
	r, best := p.request, p.request.Inspect().Longest
	p.hadScout = true
	if best.Samples < 2 {
		s.Repeats.RecordNoScout(r.Tenant)
		return nil
	}
	if isTooOld, err := s.isScoutTooOld(ctx, r, best); isTooOld || err != nil {
		return err
	}
	parts := r.Partition(2, func(c *payload.Contents) [][]payload.Series {
		i := slices.IndexFunc(c.Series, func(s payload.Series) bool { return s.Hash == best.Hash })
		if i < 0 {
			return [][]payload.Series{c.Series}
		}
		return [][]payload.Series{slices.Concat(c.Series[:i], c.Series[i+1:]), c.Series[i : i+1]}
	})
	scout := *p
	scout.request = parts[1]
	scout.scout = &probe.Scout{Hash: best.Hash, Newest: best.Newest, Span: min(r.Span(), profile.SpanMax)}
	r.Pieces = parts[0].Pieces
	return s.deliver(ctx, &scout)
}

// isScoutTooOld sends the scout's first sample, and reports whether it is refused as too old. With a configured window,
// a scout is needed only for samples outside it, which are often refused. Such a scout would show nothing, and would
// cost a search in addition to the search of its request.
func (s *Sender) isScoutTooOld(ctx context.Context, r *payload.Request, scout payload.Series) (bool, error) {
	if s.Claim == nil {
		return false, nil
	}
	for c := range r.Decode() {
		if i := slices.IndexFunc(c.Series, func(s payload.Series) bool { return s.Hash == scout.Hash }); i >= 0 {
			a, err := s.try(ctx, c.Single(c.Series[i], c.Series[i].Oldest))
			return a.Outcome == client.Refused && a.Reason == client.TooOld, err
		}
	}
	return false, nil
}

// repeatIfDue is called after each delivery. It lets Claim and Repeats pick delivered samples that they can send again
// later, and if a test of repeats is due, sends that sample and records the response. A repeat that keeps failing
// counts as refused. When needed, it also asks which program responds.
func (s *Sender) repeatIfDue(ctx context.Context, delivered *part, a client.Answer) (err error) {
	s.Client.Identify(ctx, delivered.request.Tenant, a)
	s.Claim.RecordDelivered(delivered.request)
	sample, age := s.Repeats.RecordDelivered(delivered.request, delivered.scout)
	isFromLog := sample == nil
	if isFromLog {
		sample, age = s.Repeats.RepeatFromLog(ctx, delivered.request.Tenant, s.Finder)
	}
	for n := 1; sample != nil && err == nil; n++ {
		a, err = s.try(ctx, sample)
		if err == nil && isFromLog && a.Reason == client.TooOld { // the backlog is newer, and may be within the window
			return nil
		}
		if err == nil && s.hasLeftWindow(ctx, sample, a) { // that says nothing about repeats
			return nil
		}
		if err == nil && (!verdict.IsFailure(a) || n == verdict.FailuresUntilChange) {
			s.Repeats.RecordRepeat(sample.Tenant, age, a)
			return nil
		}
		if err == nil {
			err = periodic.Sleep(ctx, s.Limits.Backoff(2*n))
		}
	}
	if ctx.Err() != nil { // the request is delivered all the same
		return nil
	}
	return err
}

// checkAgainAfter is the pause after a check that has not confirmed the window.
const checkAgainAfter = 5 * time.Second

// StartWindowTest creates the window test for a jump, and sends its first repeats. It returns the test if the storage
// accepts them, and otherwise the reason why there is no test. It sends no new samples, so it may run concurrently with
// other requests.
func (s *Sender) StartWindowTest(ctx context.Context, need probe.Need) (l *probe.WindowTest, whyNot string, err error) {
	l, whyNot = s.Claim.NewWindowTest(ctx, need, s.Finder)
	if l == nil {
		return nil, whyNot, context.Cause(ctx)
	}
	isAccepted, err := s.sendRound(ctx, l.Repeats())
	if err != nil || isAccepted {
		return l, "", err
	}
	return nil, probe.NotConfirmed, periodic.Sleep(ctx, checkAgainAfter)
}

// FinishWindowTest alternates steps and repeats, and reports whether they have confirmed the window that the jump
// needs. No other request of the lane may be planned meanwhile: it could move the storage's newest sample so far that
// the samples which a step has skipped become too old.
func (s *Sender) FinishWindowTest(ctx context.Context, l *probe.WindowTest) bool {
	for steps := l.Steps(ctx); len(steps) > 0; steps = l.Steps(ctx) {
		if isAccepted, _ := s.sendRound(ctx, steps); !isAccepted {
			return false
		}
		if isAccepted, _ := s.sendRound(ctx, l.Repeats()); !isAccepted {
			return false
		}
	}
	return l.HasPassed()
}

// WatchClaim sends the checks of the window that become due, until ctx is done. They find out whether the storage
// really has the configured window. None is sent while the lane is not being accepted, or to a storage that
// accepts every sample.
func (s *Sender) WatchClaim(ctx context.Context) error {
	for periodic.Sleep(ctx, time.Second) == nil {
		if !s.Health.IsAccepting() || !s.Client.Profile().Allowed().MayTestWindow {
			continue
		}
		if _, err := s.sendRound(ctx, s.Claim.TakeDue(s.Filter.OldestAllowed())); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// sendRound sends each check once, and reports whether all were accepted.
func (s *Sender) sendRound(ctx context.Context, checks []probe.Check) (bool, error) {
	var accepted atomic.Int64
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(s.Limits.Shards)
	for _, check := range checks {
		all.Go(func() error {
			a, err := s.try(ctx, check.Request)
			if check.RecordAnswer(a) {
				accepted.Add(1)
			}
			return err
		})
	}
	err := all.Wait()
	return int(accepted.Load()) == len(checks), err
}
