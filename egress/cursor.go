package egress

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
)

// cursorID says which cursor a delivery moves: that of a destination, or that of one of its lanes (lanes.go).
type cursorID struct {
	destination string
	apart       bool   // the cursor is that of a lane
	tenant      string // the key of the lane
}

// cursorAndLimit returns the index of the cursor, and the highest index that it may reach. It returns false if the cursor no longer exists.
func (c cursorID) cursorAndLimit(state *fsm.FSM) (at, limit uint64, there bool) {
	cursor, own, there, apart := state.Cursors(c.destination, c.tenant)
	if !c.apart {
		return cursor, state.Applied(), there
	}
	return own, cursor, apart
}

// carries says whether the batches of a group belong to the cursor. The destination's cursor passes those of all lanes.
func (c cursorID) carries(id fsm.GroupID) bool {
	lane, isGroup := fsm.ParseLane(c.tenant)
	return !c.apart || c.isReplay() || lane.Tenant == id.Tenant && (!isGroup || lane.Name == id.Name)
}

// moveCursor commits a cursor command. The command names the position from which it moves the cursor, so the FSM applies at most one of
// several proposals.
func (o *Options) moveCursor(ctx context.Context, c *fsm.CursorMove) error {
	c.Time = o.Now().UnixMilli()
	err := o.proposeUntilCommitted(ctx, c)
	if err == nil {
		return nil
	}
	at, _, there := cursorID{c.Destination, c.Apart, c.Tenant}.cursorAndLimit(o.State)
	if there && at == c.To || !there && c.Apart {
		return nil // an earlier proposal of this command was committed after all
	}
	return fmt.Errorf("move cursor of %q from %d to %d: %w", c.Destination, c.From, c.To, err)
}

// proposeUntilCommitted proposes a command until it is committed, ctx ends or leadership is lost. The command may be applied twice without
// harm.
func (o *Options) proposeUntilCommitted(ctx context.Context, command any) error {
	entry, err := fsm.Encode(command)
	if err != nil {
		return err
	}
	for failures := 1; ; failures++ {
		response, err := o.Node.Propose(ctx, entry)
		if err == nil {
			if no, ok := response.(error); ok {
				return declinedCommand{no}
			}
			return nil
		}
		if o.Node.Lease() != nil || sleep(ctx, backoff(failures, 20*time.Millisecond, 500*time.Millisecond)) != nil {
			return err
		}
	}
}

// Node is the part of the Raft node that egress uses.
type Node interface {
	// Propose commits an entry and returns the FSM's response to it. An error means that the entry was not committed, or that this is
	// unknown: egress treats both alike. Propose must return within seconds, and soon after ctx ends.
	Propose(ctx context.Context, entry []byte) (response any, err error)
	// Lease returns an error unless this node is sure that it still leads. egress calls it before each send.
	Lease() error
}

// declinedCommand is the FSM's answer to a committed command that it did not apply. Another proposal of the command would change nothing.
type declinedCommand struct{ error }

func (n declinedCommand) Unwrap() error { return n.error }

func isDeclinedCommand(err error) bool { return errors.As(err, new(declinedCommand)) }

// Reasons for which samples are dropped: keys of fsm.CursorMove.Dropped and values of the label `reason`.
const (
	// DroppedRelabel: samples that were dropped by write_relabel_configs.
	DroppedRelabel = "relabel"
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
	DroppedRefused = "refused"
	// DroppedUnconfirmed: samples of a request that the destination refused in part, without saying how much. Most of them
	// may be stored.
	DroppedUnconfirmed = "unconfirmed"
	// DroppedDisabled: native histograms for a destination with `send_native_histograms: false`.
	DroppedDisabled = "disabled"
	// DroppedCustomBuckets: native histograms with custom buckets that came by remote write 2.0, for a destination that
	// gets 1.0.
	DroppedCustomBuckets = "custom_buckets"
	// DroppedInvalid: samples that became invalid by relabelling, and cannot be sent.
	DroppedInvalid = "invalid"
	// DroppedUnsendable: samples of a batch whose body cannot be read, or not be written in the destination's protocol.
	DroppedUnsendable = "unsendable"
)

// tally counts what a cursor command reports for a part of the log. It has the samples that leave the backlog, from the headers of the
// batches. It also has what became of these samples, from the delivery.
type tally struct{ fsm.CursorMove }

// emptyCommand returns a cursor command that begins and ends at an index, so it passes nothing yet.
func (c cursorID) emptyCommand(at uint64) tally {
	return tally{fsm.CursorMove{Destination: c.destination, Apart: c.apart, Tenant: c.tenant, From: at, To: at}}
}

// countBacklog returns what a batch adds to a backlog. Its bytes are those of the body as the log has it.
func (b *batch) countBacklog() fsm.Backlog {
	return fsm.Backlog{Entries: 1, Samples: b.Counts.Samples(), Bytes: uint64(len(b.Body))}
}

func (t *tally) removeFromBacklog(b fsm.Backlog) {
	t.Entries += b.Entries
	t.Samples += b.Samples
	t.Bytes += b.Bytes
}

func (t *tally) takenFromBacklog() fsm.Backlog {
	return fsm.Backlog{Entries: t.Entries, Samples: t.Samples, Bytes: t.Bytes}
}

// deferToTenant counts batches that the destination's cursor passes, and that the tenant's own cursor still has to deliver.
func (t *tally) deferToTenant(tenant string, b fsm.Backlog) {
	if t.Deferred == nil {
		t.Deferred = map[string]fsm.Backlog{}
	}
	t.Deferred[tenant] = t.Deferred[tenant].Plus(b)
}

func (t *tally) dropSamples(reason string, samples uint64) {
	if samples == 0 {
		return
	}
	if t.Dropped == nil {
		t.Dropped = map[string]uint64{}
	}
	t.Dropped[reason] += samples
}

func (t *tally) addTally(o *tally) {
	t.removeFromBacklog(o.takenFromBacklog())
	t.Delivered += o.Delivered
	t.DeadLetter += o.DeadLetter
	for reason, n := range o.Dropped {
		t.dropSamples(reason, n)
	}
	for tenant, b := range o.Deferred {
		t.deferToTenant(tenant, b)
	}
}

// countOutcomes returns how many samples are delivered, dead letters or dropped. As many samples must leave the backlog.
func (t *tally) countOutcomes() uint64 {
	n := t.Delivered + t.DeadLetter
	for _, dropped := range t.Dropped {
		n += dropped
	}
	return n
}
