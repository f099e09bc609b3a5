package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// sinceMax bounds the age in a replay command, so that it fits into a time.Duration.
const sinceMax = 100 * 365 * 24 * time.Hour

// changeReplay plans, starts or cancels a replay to a destination, or gives up its held samples. Giving up also
// acknowledges the gaps that those refused samples have left, because the operator has accepted the loss.
// Retained().From is 0 until the leader has first committed a retention.
func (h *adminHandler) changeReplay(ctx context.Context, a api.ReplayChange) (api.ReplayEffect, error) {
	d, err := h.findDestination(a.Name)
	if err != nil {
		return api.ReplayEffect{}, err
	}
	if h.deps.State.Retained().From == 0 {
		return api.ReplayEffect{}, api.ErrNoLeader // the first leader is about to commit the retention
	}
	at, running := d.ReplayCursor()
	switch a.Op {
	case api.ReplayOpPlan, api.ReplayOpStart:
		if running {
			return api.ReplayEffect{}, fmt.Errorf("a replay to %s is running, with %s to go: wait until it finishes, or "+
				"cancel it with --cancel", a.Name, humanize.Count(at.Backlog.Samples, "sample"))
		}
		effect, err := h.startReplay(ctx, a)
		if errors.Is(err, egress.ErrNothingToReplay) {
			err = h.explainEmptyReplay(a)
		} else if errors.Is(err, egress.ErrPastAgeLimit) {
			err = fmt.Errorf("%w; nothing was sent or released: raise queue_config.sample_age_limit of %s, reload every node, "+
				"and replay again, or leave these samples out with --since", err, a.Name)
		}
		return effect, err
	case api.ReplayOpCancel:
		if !running {
			return api.ReplayEffect{}, fmt.Errorf("no replay to %s is running", a.Name)
		}
		err := h.deps.Commit(ctx, &fsm.ReplayOp{Op: fsm.OpCancel, Destination: a.Name, Time: h.deps.Now().UnixMilli()})
		d, _ = h.deps.State.Destination(a.Name)
		return api.ReplayEffect{Changed: new(true), ID: d.Replay.Index, Samples: d.Replay.Dropped[fsm.DroppedReplayCancelled]}, err
	case api.ReplayOpGiveUp:
		changed := d.Held().Samples > 0 || slices.ContainsFunc(api.NewGapList(h.deps.State.Gaps()).Gaps, func(g api.Gap) bool {
			return g.Destination == a.Name && g.State == api.GapOpen && (g.Cause == fsm.DroppedTooOld || g.Cause == egress.DroppedOutOfOrder)
		})
		err := h.deps.Commit(ctx, &fsm.ReplayOp{Op: fsm.OpGiveUp, Destination: a.Name, Time: h.deps.Now().UnixMilli()})
		if err == nil {
			givenUp := []fsm.GapRecord{{Destination: a.Name, Cause: fsm.DroppedTooOld}, {Destination: a.Name, Cause: egress.DroppedOutOfOrder}}
			err = h.deps.Commit(ctx, &fsm.GapOp{Op: fsm.OpAcknowledge, Gaps: givenUp, Time: h.deps.Now().UnixMilli()})
		}
		return api.ReplayEffect{Changed: &changed, Samples: d.Held().Samples}, err
	}
	return api.ReplayEffect{}, fmt.Errorf("%w: op %q: expected plan, start, cancel or give_up", api.ErrBadInput, a.Op)
}

// startReplay plans a replay, and starts it if the command says so. Planning reads the log, so it has no time limit.
func (h *adminHandler) startReplay(ctx context.Context, a api.ReplayChange) (api.ReplayEffect, error) {
	var since time.Time
	if a.SinceSeconds < 0 || a.SinceSeconds > sinceMax.Seconds() {
		return api.ReplayEffect{}, fmt.Errorf("%w: since: expected 0 to 100 years, got %g seconds", api.ErrBadInput, a.SinceSeconds)
	} else if a.SinceSeconds > 0 {
		since = h.deps.Now().Add(-time.Duration(a.SinceSeconds * float64(time.Second)))
	}
	plan, err := h.deps.Egress.PlanReplay(ctx, a.Name, since)
	if err != nil {
		return api.ReplayEffect{}, err
	}
	effect := api.ReplayEffect{
		Samples: plan.Backlog.Samples, Bytes: plan.Backlog.Bytes, OldestAt: plan.Oldest.UTC(), NewestAt: plan.Newest.UTC(),
	}
	if a.Op == api.ReplayOpPlan {
		return effect, nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if err := h.deps.Egress.StartReplay(ctx, plan); err != nil {
		return api.ReplayEffect{}, err
	}
	d, _ := h.deps.State.Destination(a.Name)
	effect.Changed = new(true)
	effect.ID, effect.Samples, effect.Bytes = d.Replay.Index, d.Replay.Total.Samples, d.Replay.Total.Bytes
	return effect, nil
}

// explainEmptyReplay returns the error for a replay that has nothing to send. It names storage.retention, which decides
// how long the log keeps delivered samples.
func (h *adminHandler) explainEmptyReplay(a api.ReplayChange) error {
	samples := "samples"
	if a.SinceSeconds > 0 {
		samples = "samples of the last " + humanize.Seconds(a.SinceSeconds)
	}
	why := "delivered samples stay in the log only with storage.retention"
	if retention := time.Duration(h.deps.Config().Storage.Retention); retention > 0 {
		why = fmt.Sprintf("delivered samples stay for %s (storage.retention), while the log is below half of its size limit",
			humanize.Duration(retention))
	}
	return fmt.Errorf("%w: the log has no %s besides the backlog of %s; %s", egress.ErrNothingToReplay, samples, a.Name, why)
}
