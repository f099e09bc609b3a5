package admin

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
)

// changeGaps acknowledges the selected gaps, or closes the part of them that a refill has restored. The state does not
// say which gaps a command has affected, so the effect lists those that differ afterwards.
func (h *adminHandler) changeGaps(ctx context.Context, a api.GapChange) (api.GapEffect, error) {
	effect := api.GapEffect{Gaps: []api.Gap{}}
	before := api.NewGapList(h.deps.State.Gaps()).Gaps
	selection, err := h.selectGaps(a, before)
	if err != nil {
		return effect, err
	}
	err = h.deps.Commit(ctx, &fsm.GapOp{Op: a.Op, Gaps: []fsm.GapRecord{selection}, Time: h.deps.Now().UnixMilli()})
	for _, g := range api.NewGapList(h.deps.State.Gaps()).Gaps {
		if !slices.ContainsFunc(before, func(old api.Gap) bool { return old.ID == g.ID && reflect.DeepEqual(old, g) }) {
			effect.Gaps = append(effect.Gaps, g)
		}
	}
	return effect, err
}

// selectGaps validates the arguments of a command, and converts them to the record that fsm.GapOp uses to select gaps.
// Acknowledge accepts any selection. Close needs a period and a group or destination, because a refill restores a
// period rather than one gap.
func (h *adminHandler) selectGaps(a api.GapChange, listed []api.Gap) (fsm.GapRecord, error) {
	selection := fsm.GapRecord{ID: a.ID, Destination: a.Destination}
	if a.Group != "" {
		selection.Group = &fsm.GroupID{Tenant: a.Tenant, Name: a.Group}
	}
	switch {
	case a.Tenant != "" && a.Group == "":
		return selection, fmt.Errorf("%w: a tenant needs a group", api.ErrBadInput)
	case a.Op == fsm.OpAcknowledge:
	case a.Op != fsm.OpClose:
		return selection, fmt.Errorf("%w: op %q: expected acknowledge or close", api.ErrBadInput, a.Op)
	case a.ID != 0 || a.Group == "" && a.Destination == "":
		return selection, fmt.Errorf("%w: close: expected a group, a destination or both, and no id", api.ErrBadInput)
	case a.From.IsZero() || a.To.Before(a.From):
		return selection, fmt.Errorf("%w: close: expected a period, got from %s to %s", api.ErrBadInput, a.From, a.To)
	default:
		selection.Period = fsm.Period{From: a.From.UnixMilli(), To: a.To.UnixMilli()}
		selection.ClosedBy = fsm.ClosedByRefill
	}
	return selection, h.checkGapNames(a, listed)
}

// checkGapNames returns an error for an unknown gap ID, or for a group or destination that appears neither in the state
// nor in a gap. A gap can outlive its group or destination.
func (h *adminHandler) checkGapNames(a api.GapChange, listed []api.Gap) error {
	if a.ID != 0 && !slices.ContainsFunc(listed, func(g api.Gap) bool { return g.ID == a.ID }) {
		return fmt.Errorf("%w gap %d: `highlander gap list` shows the gaps", fsm.ErrUnknown, a.ID)
	}
	_, hasGroup := h.deps.State.Group(fsm.GroupID{Tenant: a.Tenant, Name: a.Group})
	hasGroup = hasGroup || slices.ContainsFunc(listed, func(g api.Gap) bool { return g.Tenant == a.Tenant && g.Group == a.Group })
	if a.Group != "" && !hasGroup {
		return fmt.Errorf("%w group %q: `highlander source list` shows the groups and their tenants", fsm.ErrUnknown, a.Group)
	}
	if a.Destination == "" || slices.ContainsFunc(listed, func(g api.Gap) bool { return g.Destination == a.Destination }) {
		return nil
	}
	_, err := h.findDestination(a.Destination)
	return err
}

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
