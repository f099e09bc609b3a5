package refill

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/fetch"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/verify"
)

// stop is an error that tells an unattended run why it has ended.
type stop struct {
	reason api.RefillReason
	error
}

var errOldLabels = stop{api.RefillOldLabels, errors.New("samples of this period are stored under other labels")}

// Unattended does all steps for the named gap, and stops wherever a person should have a look. Unless it may send, it only
// closes what the storage shows by now. The attempt is valid also with an error.
func (r *Run) Unattended(ctx context.Context, maySend bool) (api.Attempt, error) {
	r.cluster.isUnattended = true
	err := r.attempt(ctx, maySend)
	attempt := api.Attempt{Reason: api.RefillFailed, HasSentAll: r.hasSentAll}
	switch stopped, isStop := errors.AsType[stop](err); {
	case err == nil:
		attempt.Reason = api.RefillClosed
	case isStop:
		attempt.Reason = stopped.reason
	case fetch.IsUnavailable(err) && r.Outcome.Before == nil:
		attempt.Reason = api.RefillAwaitsStorage
		fallthrough
	default:
		attempt.Failure = verify.DescribeFailure("refilling", err)
	}
	return attempt, err
}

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
	err = r.sendWith(ctx, plans, func(ctx context.Context, tenant, group string, body []byte) error {
		if err := r.checkBeforeBatch(ctx, maySend); err != nil {
			return err
		}
		return r.cluster.send(ctx, tenant, group, body)
	})
	if err != nil {
		return err
	}
	return r.checkClosed(ctx)
}

// checkReadiness has the checks that cost little, because a run that waits is repeated.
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
	if sending := group.SendingSources(r.Now()); len(sending) > r.Checker.CountServers(group.ID()) {
		return stop{api.RefillAwaitsServers, fmt.Errorf("not all of the sources %s are read", text.Names(sending))}
	}
	return r.cluster.checkWindow(ctx, gap.Tenant, gap.From)
}

func (r *Run) checkBeforeBatch(ctx context.Context, maySend bool) error {
	switch {
	case !r.cluster.isLeased:
		return stop{api.RefillAwaitsLevel, errors.New("an unattended refill needs a lease")}
	case !maySend:
		return stop{api.RefillNotShown, errors.New("samples are still missing, and may have been sent before")}
	case r.Checker.HasOldLabels(): // the first comparison has only a selection of the series
		return errOldLabels
	}
	_, err := r.readGap(ctx)
	return err
}

func (r *Run) checkClosed(ctx context.Context) error {
	gap, err := r.readGap(ctx)
	if err != nil || gap.State == api.GapClosed {
		return err
	}
	if _, isMissing := r.Outcome.After.Span(compare.Missing); isMissing && r.hasSentAll {
		return stop{api.RefillNotShown, errors.New("the storage does not show all that it has confirmed")}
	}
	return stop{api.RefillIncomplete, errors.New("a part of the gap stays open")}
}

// readGap returns the named gap, or an error if it is left to an operator. So `gap acknowledge` also stops a run.
func (r *Run) readGap(ctx context.Context) (*api.Gap, error) {
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(gaps, func(gap api.Gap) bool { return gap.ID == r.Gap && !gap.IsDismissed() })
	if i < 0 {
		return nil, fmt.Errorf("gap %d is not one that the cluster refills by itself", r.Gap)
	}
	return &gaps[i], nil
}
