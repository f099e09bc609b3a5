package admin

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/highlander-io/highlander/api"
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
