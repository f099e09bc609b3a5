package egress

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/payload"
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
		return fmt.Errorf("cannot skip to %d: destination %q is already at %d", to, name, dest.Cursor)
	}
	return e.drop(ctx, DroppedSkipped, to, name)
}

// DropOldest drops a destination's oldest undelivered batches, until their bodies add up to the given bytes or none is
// left. It counts their samples as dropped{full}. Batches that only a replay still needs do not count. It works on the
// leader only.
func (e *Egress) DropOldest(ctx context.Context, name string, bytes uint64) error {
	dest, err := e.findDestination(name)
	if err != nil {
		return err
	}
	dest = dest.WithoutReplay()
	_, lowest := backlog.Lowest(&dest)
	debts := dest.Debts()
	isOwed := func(b *backlog.Batch) bool { return len(debts.LanesOwing(b.Group, b.Index, b.Late)) > 0 }
	to, err := e.log.EndOfBytes(ctx, lowest, e.options.State.Applied(), bytes, isOwed)
	if err != nil {
		return err
	}
	return e.drop(ctx, DroppedFull, to, name)
}

// MakeRoom frees about the given number of body bytes at the start of the log. It advances every cursor that still
// needs them, and counts the skipped samples as dropped{full}. No cursor moves past index limit. It works on the leader
// only.
func (e *Egress) MakeRoom(ctx context.Context, bytes, limit uint64) error {
	limit = min(limit, e.options.State.Applied())
	lowest := limit
	var names []string
	for _, dest := range e.options.State.Destinations() {
		dest = dest.WithoutReplay()
		if _, at := backlog.Lowest(&dest); at < limit {
			names = append(names, dest.Name)
			lowest = min(lowest, at)
		}
	}
	to, err := e.log.EndOfBytes(ctx, lowest, limit, bytes, func(*backlog.Batch) bool { return true })
	if err != nil {
		return err
	}
	return e.drop(ctx, DroppedFull, to, names...)
}

// findDestination returns a destination from the replicated state, or an error that lists the existing names.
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

// drop moves all cursors of some destinations up to log index to, and counts the samples that they pass as dropped. It
// halts the affected deliveries first, so that none of them moves the same cursor, and they start again afterwards. It
// fails on a node that is not the leader, or that has stopped starting deliveries (quiesced).
func (e *Egress) drop(ctx context.Context, reason string, to uint64, names ...string) error {
	e.startStop.Lock()
	defer e.startStop.Unlock()
	defer notify(e.changed)
	var all errgroup.Group
	for _, name := range names {
		all.Go(func() error {
			common := e.currentDelivery(backlog.CommonLane(name))
			if common == nil || e.quiesced {
				return errNotDelivering
			}
			// A drop that makes room ignores the replay: the state itself ends a replay when there is no room for it.
			what := cursor.Drop{Log: e.log, Destination: name, To: to, Reason: reason, WithReplay: reason != DroppedFull}
			e.haltLanes(what)
			samples, err := common.raft.Drop(ctx, what)
			if samples > 0 {
				common.raft.Logger.Warn("samples of the backlog are dropped; this destination never gets them",
					"reason", reason, "samples", samples)
			}
			if err != nil {
				return fmt.Errorf("destination %q: %w", name, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// haltLanes stops the deliveries whose cursors the drop is about to move, and waits until they have ended. It stops
// them concurrently, because each may wait for a request in flight. The caller holds startStop, so no delivery is
// started meanwhile.
func (e *Egress) haltLanes(what cursor.Drop) {
	var all sync.WaitGroup
	for _, lane := range what.Lanes() {
		if d := e.currentDelivery(lane); d != nil {
			all.Go(func() { d.halt(stopWithin) })
		}
	}
	all.Wait()
}

// Reasons for which samples are dropped: keys of fsm.CursorMove.Dropped and values of the label `reason`.
const (
	// DroppedRelabel: samples that were dropped by write_relabel_configs.
	DroppedRelabel = payload.DroppedRelabel
	// DroppedTooOld: samples that were older than sample_age_limit when their request was prepared, or older than the destination takes.
	DroppedTooOld = "too_old"
	// DroppedOutOfOrder: samples that the destination refused because their series has a newer sample.
	DroppedOutOfOrder = string(client.OutOfOrder)
	// DroppedSkipped: samples that were passed over by an operator's `destination skip`.
	DroppedSkipped = "skipped"
	// DroppedFull: samples that made room under `when_full: drop_oldest`.
	DroppedFull = "full"
	// DroppedRefused: samples that the destination refused, and that could not become dead letters. There was no room, or the answer did
	// not say which samples it means.
	DroppedRefused = payload.DroppedRefused
	// DroppedUnconfirmed: samples of a request that the destination refused in part, without saying how much. Most of them
	// may be stored.
	DroppedUnconfirmed = payload.DroppedUnconfirmed
	// DroppedDisabled: native histograms for a destination with `send_native_histograms: false`.
	DroppedDisabled = payload.DroppedDisabled
	// DroppedInvalid: samples that became invalid by relabelling, and cannot be sent.
	DroppedInvalid = payload.DroppedInvalid
	// DroppedUnsendable: samples of a batch whose body cannot be read, or not be written in the destination's protocol.
	DroppedUnsendable = payload.DroppedUnsendable
)
