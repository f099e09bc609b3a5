package refill

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// stopError is an error that carries the reason why an unattended run has ended.
type stopError struct {
	reason api.RefillReason
	error
}

var errOldLabels = stopError{api.RefillOldLabels, errors.New("samples of this period are stored under other labels")}

// Unattended compares, plans and sends for the named gap, and stops whenever an operator should take a look. If maySend
// is false, it only closes the periods that the storage already has.
//
// The returned attempt is valid even if there is an error. Its Reason says that the gap is closed, what the run has to
// wait for, or why it stopped. Failure gives details that are safe to show on the web port. HasSentAll means that the
// storage is not known to return all that was sent, so a later attempt must not send again.
func (r *Run) Unattended(ctx context.Context, maySend bool) (api.Attempt, error) {
	if unread := r.Checker.Unread(); !unread.IsZero() && !r.AllowsPartial {
		attempt := api.Attempt{Reason: api.RefillAwaitsServers, Failure: unread.Summary(), HasSurvivor: true}
		return attempt, errors.New(attempt.Failure)
	}
	r.cluster.isUnattended = true
	err := r.attempt(ctx, maySend)
	attempt := api.Attempt{Reason: api.RefillFailed, HasSentAll: r.hasSentAll}
	switch stopped, isStop := errors.AsType[stopError](err); {
	case err == nil:
		attempt.Reason = api.RefillClosed
	case isStop:
		attempt.Reason = stopped.reason
		if stopped.reason == api.RefillIncomplete {
			attempt.Failure = r.explainOpenGap()
		}
	case fetch.IsUnavailable(err) && r.Outcome.Before == nil:
		attempt.Reason = api.RefillAwaitsStorage
		fallthrough
	default:
		attempt.Failure = verify.DescribeFailure("refilling", err)
	}
	return attempt, err
}

// attempt runs the steps of an unattended refill, and returns nil if the gap is closed or there is nothing to read.
// Unlike a manual refill, it stops if samples are stored under other labels, and checks before each batch that it may
// still send.
func (r *Run) attempt(ctx context.Context, maySend bool) error {
	if err := r.checkReadiness(ctx); err != nil {
		return err
	}
	err := r.Compare(ctx)
	if r.Checker.HasOldLabels() {
		return errOldLabels
	}
	if err != nil {
		return err
	}
	plans, err := r.Plan(ctx)
	if err != nil || len(plans) == 0 {
		return err
	}
	release, err := r.cluster.holdLease(ctx, plans)
	if err != nil {
		return err
	}
	defer release()
	err = r.sendWith(ctx, plans, func(ctx context.Context, tenant, group string, body []byte) error {
		if err := r.checkBeforeBatch(ctx, maySend); err != nil {
			return err
		}
		return r.cluster.send(ctx, tenant, group, body)
	})
	if err != nil {
		return err
	}
	return r.checkClosed(ctx, plans)
}

// checkReadiness runs the cheap checks. They come first because a run that has to wait is repeated. The gap must still
// be listed and not dismissed, the run must read as many servers as the group has sending sources unless it is known to
// be partial, and the destination must accept samples as old as the gap.
func (r *Run) checkReadiness(ctx context.Context) error {
	gap, err := r.readGap(ctx)
	if err != nil {
		return err
	}
	doc, err := r.cluster.readStatus(ctx)
	if err != nil {
		return err
	}
	group := verify.GroupIn(doc, gap.Tenant, gap.Group)
	sending := group.SendingSources(r.Now())
	if r.Checker.Unread().IsZero() && len(sending) > r.Checker.CountServers(group.ID()) {
		return stopError{api.RefillAwaitsServers, fmt.Errorf("not all of the sources %s are read", humanize.Names(sending))}
	}
	return r.cluster.checkWindow(ctx, gap.Tenant, gap.From)
}

// checkBeforeBatch returns an error if an unattended run must not send its next batch: an earlier
// attempt may have sent the same samples (maySend is false), labels have changed, or an operator has dismissed the gap.
func (r *Run) checkBeforeBatch(ctx context.Context, maySend bool) error {
	switch {
	case !maySend:
		return stopError{api.RefillNotShown, errors.New("samples are still missing, and may have been sent before")}
	case r.Checker.HasOldLabels(): // the first comparison has only a selection of the series
		return errOldLabels
	}
	_, err := r.readGap(ctx)
	return err
}

// checkClosed returns an error that says why the gap is still open, or nil if it is closed. If it is open and samples
// were sent (hasSentAll), it checks whether the storage returns all of them. If so, it clears hasSentAll: the next
// attempt will see those samples as stored, and may send the rest without duplicating any.
func (r *Run) checkClosed(ctx context.Context, plans []*verify.Plan) error {
	if isOpen, err := r.isStillOpen(ctx); err != nil || !isOpen {
		return err
	}
	if r.hasSentAll {
		scope, err := r.scopeOf(ctx, r.read, "Comparing")
		if err != nil {
			return err
		}
		isShown, err := r.Checker.ShowsAllSent(ctx, scope, plans)
		if err != nil {
			return err
		}
		r.hasSentAll = !isShown
	}
	if _, isMissing := r.Outcome.After.Span(compare.Missing); isMissing && r.hasSentAll {
		return stopError{api.RefillNotShown, errors.New("the storage does not return all samples that it has confirmed")}
	}
	return stopError{api.RefillIncomplete, errors.New("a part of the gap stays open")}
}

// isStillOpen reports whether the destination is still missing a part of the named gap. While this run waited for the
// lease, a refill at another destination may have closed that gap, and left a new one for this destination.
func (r *Run) isStillOpen(ctx context.Context) (bool, error) {
	named, err := r.readGap(ctx)
	if err != nil || named.State != api.GapClosed {
		return true, err
	}
	gaps, err := r.cluster.listGaps(ctx)
	return slices.ContainsFunc(gaps, func(g api.Gap) bool {
		return g.State == api.GapOpen && g.Destination == r.Destination && g.IsInheritedFrom(named)
	}), err
}

// explainOpenGap returns the main reason why a run has left its gap open. It names no series, because the
// text is replicated.
func (r *Run) explainOpenGap() string {
	if reason := r.Outcome.MainOpenReason(); reason != "" {
		return reason.Explain()
	}
	if _, isMissing := r.Outcome.After.Span(compare.Missing); isMissing {
		return "some samples are left for the next attempt"
	}
	if _, isMerged := r.Outcome.After.Span(compare.Merged); isMerged {
		return "removing the replica label merges series"
	}
	return ""
}

// readGap returns the named gap, or an error if the gap is not listed or an operator has dismissed it. This is how `gap
// acknowledge` stops a run.
func (r *Run) readGap(ctx context.Context) (*api.Gap, error) {
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(gaps, func(gap api.Gap) bool { return gap.ID == r.Gap && !gap.IsDismissed() })
	if i < 0 {
		return nil, fmt.Errorf("gap %d is not eligible for an automatic refill", r.Gap)
	}
	return &gaps[i], nil
}
