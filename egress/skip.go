package egress

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/cursor"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// errNotDelivering is the error of commands on a node that does not lead.
var errNotDelivering = errors.New("this node does not deliver to the destination: ask the leader")

// Skip drops a destination's backlog up to an index, and counts its samples as dropped{skipped}. Index zero means the whole backlog. It
// works on the leader only.
func (e *Egress) Skip(ctx context.Context, name string, to uint64) error {
	dest, err := e.findDestination(name)
	if err != nil {
		return err
	}
	applied := e.options.State.Applied()
	if to == 0 {
		to = applied
	}
	if to > applied {
		return fmt.Errorf("cannot skip to %d: the log ends at %d", to, applied)
	}
	if to < dest.Cursor && len(dest.Tenants) == 0 {
		return fmt.Errorf("cannot skip to %d: destination %q is at %d already", to, name, dest.Cursor)
	}
	if err := e.dropBacklog(ctx, backlog.CommonLane(name), to, 0, DroppedSkipped); err != nil {
		return err
	}
	dest, _ = e.options.State.Destination(name) // a tenant may have got a cursor meanwhile
	for _, c := range backlog.Lanes(&dest)[1:] {
		if err := e.dropBacklog(ctx, c, to, 0, DroppedSkipped); err != nil {
			return err
		}
	}
	return nil
}

// DropOldest drops the oldest batches of a destination's backlog until it is smaller by the given bytes of bodies, or empty. It counts
// them as dropped{full}. It works on the leader only.
func (e *Egress) DropOldest(ctx context.Context, name string, bytes uint64) error {
	dest, err := e.findDestination(name)
	if err != nil {
		return err
	}
	dest = dest.WithoutReplay() // the state itself ends a replay that has no room
	oldest, _ := backlog.Lowest(&dest)
	return e.dropBacklog(ctx, oldest, e.options.State.Applied(), max(bytes, 1), DroppedFull)
}

func (e *Egress) findDestination(name string) (fsm.Destination, error) {
	dest, ok := e.options.State.Destination(name)
	if ok {
		return dest, nil
	}
	var names []string
	for _, d := range e.options.State.Destinations() {
		names = append(names, d.Name)
	}
	return dest, fmt.Errorf("no destination %q; there are: %s", name, strings.Join(names, ", "))
}

// dropBacklog stops a delivery, moves its cursor, and lets the delivery start again. Samples are counted from the headers of their batches.
// It drops batches up to the index to, or until so many bytes have left the backlog. Zero bytes mean no bound.
func (e *Egress) dropBacklog(ctx context.Context, c backlog.Lane, to, bytes uint64, reason string) error {
	e.startStop.Lock()
	defer e.startStop.Unlock()
	whole := e.currentDelivery(backlog.CommonLane(c.Destination))
	if whole == nil || e.quiesced {
		return errNotDelivering
	}
	d := e.deliveryFor(c, whole.memory) // a tenant's new cursor may have no delivery yet
	d.halt(stopWithin)
	defer notify(e.changed)
	at, limit, exists := c.Position(e.options.State)
	if !exists {
		return nil
	}
	if err := d.raft.DiscardUncounted(ctx, c, at); err != nil {
		return err
	}
	dest, _ := e.options.State.Destination(c.Destination)
	var all fsm.Backlog
	committer := cursor.NewCommitter(d.raft, c, at, nil)
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return committer.Run(ctx) })
	parts.Go(func() error {
		defer committer.Close()
		after := at
		for next, err := range e.log.Read(ctx, c, at, min(to, limit)) {
			if err != nil || bytes > 0 && all.Bytes >= bytes {
				return err
			}
			if next.Kind == backlog.Other { // entries without samples are not worth a cursor command
				continue
			}
			st := &cursor.Step{After: after, To: next.Index}
			if next.Kind == backlog.Accepted {
				a := payload.NewAccount(next)
				if c.IsCommon() {
					a.LeftTo = backlog.LaneOf(&dest, a.Group)
				}
				if !a.IsLeft() {
					all = all.Plus(a.Backlog)
					a.Tally.Drop(reason, a.Backlog.Samples)
				}
				st.Accounts = []*payload.Account{a}
			}
			if err := committer.Add(ctx, st); err != nil {
				return err
			}
			after = next.Index
		}
		return nil
	})
	err := parts.Wait()
	if err == nil && all.Samples > 0 {
		d.raft.Logger.Warn("samples of the backlog are dropped; this destination never gets them", "reason", reason, "samples", all.Samples)
	}
	return err
}
