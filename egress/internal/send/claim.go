package send

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/probe"
	"github.com/highlander-io/highlander/fsm"
)

// checkAgainAfter is the pause after a check that has not confirmed the window.
const checkAgainAfter = 5 * time.Second

// ConfirmWindow says whether the databases of some groups accept the repeat of a sample of about an age. Where no
// delivered sample is that old, the oldest one must do. VictoriaMetrics needs no window, and would store the repeat.
func (s *Sender) ConfirmWindow(ctx context.Context, groups []fsm.GroupID, age time.Duration) (bool, error) {
	if s.Repeats.IsVictoriaMetrics() {
		return true, nil
	}
	if s.Claim == nil {
		return false, nil
	}
	checks, isComplete := s.Claim.ChecksFor(groups, age, s.Filter.OldestAllowed())
	if !isComplete {
		return false, nil
	}
	isConfirmed, err := s.sendChecks(ctx, checks)
	if err != nil || isConfirmed {
		return isConfirmed, err
	}
	return false, flow.Sleep(ctx, checkAgainAfter)
}

// WatchClaim sends the checks of the window that become due, until ctx ends.
func (s *Sender) WatchClaim(ctx context.Context) error {
	for flow.Sleep(ctx, time.Second) == nil {
		if !s.Health.IsAccepting() || s.Repeats.IsVictoriaMetrics() {
			continue
		}
		if _, err := s.sendChecks(ctx, s.Claim.TakeDue(s.Filter.OldestAllowed())); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// sendChecks sends each check once, and says whether all were accepted.
func (s *Sender) sendChecks(ctx context.Context, checks []probe.Check) (bool, error) {
	var accepted atomic.Int64
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(s.Limits.Shards)
	for _, check := range checks {
		all.Go(func() error {
			a, err := s.try(ctx, check.Request)
			if s.Claim.NoteAnswer(check, a) {
				accepted.Add(1)
			}
			return err
		})
	}
	err := all.Wait()
	return int(accepted.Load()) == len(checks), err
}
