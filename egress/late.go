package egress

import (
	"context"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

// awaitEarlier blocks until a late batch may be sent. A late batch entered the log after newer samples of its group (an
// HA pair). It must wait for the group's earlier batches in the log, because they may contain even older samples, which
// a storage without an out-of-order window would refuse afterwards.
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

// hasEarlierUndelivered reports whether a batch that precedes a late batch in the log may still be undelivered for the
// same group. That is so if a backlog that newest_first has skipped (Overtaken) begins before the late batch, or if the
// group or its tenant has a separate cursor (isApart) that has not reached it. The destination's main cursor needs no
// check, because late batches are sent only after it has passed them.
func hasEarlierUndelivered(dest *fsm.Destination, late *payload.Account) bool {
	if parts := dest.Overtaken(); len(parts) > 0 && parts[0].Cursor < late.Index {
		return true
	}
	key, isApart := dest.LaneOf(late.Group)
	return isApart && dest.CursorOf(key) < late.Index
}
