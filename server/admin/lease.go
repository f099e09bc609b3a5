package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

// changeLease takes, renews or releases the lease of a refill run. If another run holds one of the groups, the error is
// api.ErrUnavailable, so that the client waits and tries again.
func (h *adminHandler) changeLease(ctx context.Context, a api.LeaseChange) error {
	if !h.deps.Ingest.Leads() {
		return api.ErrNoLeader
	}
	switch a.Op {
	case api.LeaseTake:
		err := h.deps.Leases.Take(ctx, a.Run, a.Groups)
		if errors.Is(err, fsm.ErrInUse) {
			return fmt.Errorf("%w: %w", api.ErrUnavailable, err)
		}
		return err
	case api.LeaseRenew:
		h.deps.Leases.Renew(a.Run)
		return nil
	case api.LeaseRelease:
		return h.deps.Leases.Release(ctx, a.Run)
	}
	return fmt.Errorf("%w: op %q: expected take, renew or release", api.ErrBadInput, a.Op)
}
