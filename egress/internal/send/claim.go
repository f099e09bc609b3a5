package send

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/probe"
)

// checkAgainAfter is the pause after a check that has not confirmed the window.
const checkAgainAfter = 5 * time.Second

// StartWindowTest returns a window test for a jump whose first repeats the storage has accepted, or the reason why there is none. It
// moves no clock, so it may run beside other requests.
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

// FinishWindowTest sends steps and repeats in turn, and says whether they have confirmed what the jump needs. No other request of
// the lane may be planned meanwhile: it could move the clock too far for the samples that a step has overtaken.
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

// WatchClaim sends the checks of the window that become due, until ctx ends.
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

// sendRound sends each check once, and says whether all were accepted.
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
