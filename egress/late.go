package egress

import (
	"context"

	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// awaitEarlier waits until the group's batches that precede a late batch in the log are delivered. They may contain
// older samples, which a storage without an out-of-order window would refuse once it has the late ones.
func (d *delivery) awaitEarlier(ctx context.Context, late *payload.Account) error {
	for {
		dest, _ := d.raft.State.Destination(d.lane.Destination)
		if !hasEarlierUndelivered(&dest, late) {
			return nil
		}
		if err := flow.Sleep(ctx, checkInterval); err != nil {
			return err
		}
	}
}

func hasEarlierUndelivered(dest *fsm.Destination, late *payload.Account) bool {
	if parts := dest.Overtaken(); len(parts) > 0 && parts[0].Cursor < late.Index {
		return true
	}
	key, isApart := dest.LaneOf(late.Group)
	return isApart && dest.CursorOf(key) < late.Index
}
