package egress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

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
	if err := e.dropBacklog(ctx, cursorID{destination: name}, to, 0, DroppedSkipped); err != nil {
		return err
	}
	dest, _ = e.options.State.Destination(name) // a tenant may have got a cursor meanwhile
	for _, c := range listCursorIDs(&dest)[1:] {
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
	oldest, _ := lowestCursor(&dest)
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

// listCursorIDs lists the cursors of a destination, its own first.
func listCursorIDs(d *fsm.Destination) []cursorID {
	list := []cursorID{{destination: d.Name}}
	for _, tenant := range slices.Sorted(maps.Keys(d.Tenants)) {
		list = append(list, cursorID{d.Name, true, tenant})
	}
	return list
}

// lowestCursor returns the lowest cursor of a destination.
func lowestCursor(d *fsm.Destination) (c cursorID, at uint64) {
	lowest, tenant, ofTenant := d.LowestCursor()
	return cursorID{d.Name, ofTenant, tenant}, lowest.Cursor
}

// dropBacklog stops a delivery, moves its cursor, and lets the delivery start again. Samples are counted from the headers of their batches.
// It drops batches up to the index to, or until so many bytes have left the backlog. Zero bytes mean no bound.
func (e *Egress) dropBacklog(ctx context.Context, c cursorID, to, bytes uint64, reason string) error {
	e.startStop.Lock()
	defer e.startStop.Unlock()
	whole := e.currentDelivery(cursorID{destination: c.destination})
	if whole == nil || e.quiesced {
		return errNotDelivering
	}
	d := e.deliveryFor(c, whole.target) // a tenant's new cursor may have no delivery yet
	d.stop(stopWithin)
	defer notify(e.changed)
	at, limit, there := d.cursorAndLimit(d.State)
	if !there {
		return nil
	}
	if err := d.discardUncommittedLetters(ctx, at); err != nil {
		return err
	}
	dest, _ := d.State.Destination(c.destination)
	var all fsm.Backlog
	dropped := make(chan []*step)
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return d.newCommitter(at, nil, semaphore.NewWeighted(0)).commitSteps(ctx, dropped) })
	parts.Go(func() error {
		defer close(dropped)
		after := at
		for next, err := range d.readLog(ctx, c, at, min(to, limit)) {
			if err != nil {
				return err
			}
			if next.kind == otherEntry { // entries without samples are not worth a cursor command
				continue
			}
			st := &step{after: after, to: next.index}
			if next.kind == acceptedBatch {
				a := newAccount(next)
				if a.lane, a.isLeft = dest.LaneOf(a.group); c.apart || !a.isLeft {
					a.isLeft, all = false, all.Plus(a.backlog)
					a.tally.dropSamples(reason, a.backlog.Samples)
				}
				st.accounts = []*account{a}
			}
			select {
			case dropped <- []*step{st}:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			if after = next.index; bytes > 0 && all.Bytes >= bytes {
				break
			}
		}
		return nil
	})
	err := parts.Wait()
	if err == nil && all.Samples > 0 {
		d.logger.Warn("samples of the backlog are dropped; this destination never gets them", "reason", reason, "samples", all.Samples)
	}
	return err
}
