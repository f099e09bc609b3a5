package egress

import (
	"context"

	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// awaitEarlier waits until the group's batches that precede a late batch in the log are delivered. They may contain
// older samples, which a storage without an out-of-order window would refuse once it has the late ones. A late batch is
// one that entered the log after newer samples of its group, the servers of one HA pair.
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

// hasEarlierUndelivered reports whether another lane may still have to deliver a batch of the group that precedes a
// late batch in the log. That can be an overtaken part, which is a backlog that newest_first has jumped over, or the
// separate cursor that the group or its tenant has if isApart is true. The common cursor needs no check, because the
// late lane never passes it.
func hasEarlierUndelivered(dest *fsm.Destination, late *payload.Account) bool {
	if parts := dest.Overtaken(); len(parts) > 0 && parts[0].Cursor < late.Index {
		return true
	}
	key, isApart := dest.LaneOf(late.Group)
	return isApart && dest.CursorOf(key) < late.Index
}
