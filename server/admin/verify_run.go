package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
)

// recordVerifyRun stores the result of a verify run in the replicated state, and logs it. A run that only resolves earlier findings
// (OnlyResolves) is not logged.
func (h *adminHandler) recordVerifyRun(ctx context.Context, run proof.Run) error {
	run.Time = h.deps.Now().UnixMilli()
	run.Period.To = min(run.Period.To, run.Time) // nothing is known of the future
	if run.Period.From > run.Period.To {
		return fmt.Errorf("%w: expected a period in the past", api.ErrBadInput)
	}
	every := h.deps.Reporter.Unattended().Every(run.Destination)
	if err := h.deps.Proofs.Record(ctx, &run, every); err != nil || run.OnlyResolves {
		return err
	}
	if run.Failure != "" {
		h.deps.Logger.Warn("verify run failed", "destination", run.Destination, "failure", run.Failure)
		return nil
	}
	h.deps.Logger.Info("verify run finished", "destination", run.Destination, "result", run.Result,
		"from", time.UnixMilli(run.Period.From).UTC(), "to", time.UnixMilli(run.Period.To).UTC())
	return nil
}

// acknowledgeFindings dismisses the open findings of one destination, or of all if none is named, and returns their
// periods. An operator does this to accept that the storage stays as it is.
func (h *adminHandler) acknowledgeFindings(ctx context.Context, a api.FindingsChange) (api.FindingsEffect, error) {
	effect := api.FindingsEffect{Findings: []api.Period{}}
	if err := h.checkGapNames(api.GapChange{Destination: a.Destination}, nil); err != nil {
		return effect, err
	}
	for _, v := range h.deps.Reporter.Unattended().Verifications() {
		if a.Destination != "" && a.Destination != v.Destination {
			continue
		}
		findings, err := h.deps.Proofs.Acknowledge(ctx, v.Destination)
		if err != nil {
			return effect, err
		}
		for _, f := range findings {
			effect.Findings = append(effect.Findings, api.NewPeriod(f.Period))
		}
	}
	return effect, nil
}
