package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
)

// recordVerifyRun keeps the result of a run of verify.
func (h *adminHandler) recordVerifyRun(ctx context.Context, run fsm.VerifyRun) error {
	if h.deps.State.FeatureLevel() < fsm.Level7 {
		return nil
	}
	run.Time = h.deps.Now().UnixMilli()
	run.Period.To = min(run.Period.To, run.Time) // nothing is known of the future
	if run.Period.From > run.Period.To {
		return fmt.Errorf("%w: expected a period in the past", api.ErrBadInput)
	}
	if err := h.deps.Commit(ctx, &run); err != nil {
		return err
	}
	h.deps.Logger.Info("a run of verify has ended", "destination", run.Destination, "result", run.Result,
		"from", time.UnixMilli(run.Period.From).UTC(), "to", time.UnixMilli(run.Period.To).UTC())
	return nil
}
