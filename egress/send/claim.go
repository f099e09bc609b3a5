package send

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/probe"
)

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
	return nil, probe.NotConfirmed, flow.Sleep(ctx, checkAgainAfter)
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
// really has the configured window. None is sent while the lane is not being accepted, or to VictoriaMetrics, which
// accepts every sample.
func (s *Sender) WatchClaim(ctx context.Context) error {
	for flow.Sleep(ctx, time.Second) == nil {
		if !s.Health.IsAccepting() || s.Repeats.IsVictoriaMetrics() {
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
