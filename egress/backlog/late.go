package backlog

import (
	"fmt"

	"github.com/highlander-io/highlander/fsm"
)

// readLate decodes an accepted late batch into r.last. It counts as Accepted only for the late lane of a destination
// that is to get it, and for a replay that covers it. All other lanes pass it without sending it.
func (r *Reader) readLate(entry []byte) error {
	_, command, err := fsm.Decode(entry)
	if err != nil {
		return err
	}
	late, isLate := command.(*fsm.LateBatch)
	if !isLate {
		return fmt.Errorf("want a late batch, got %T", command)
	}
	b := &r.last
	b.Batch = late.Batch
	b.Late = late
	b.Kind = LateOfOthers
	isOwn := r.lane.Purpose == Late && late.IsFor(r.lane.Destination)
	isReplayed := r.lane.Purpose == Replay && b.IsReplayedBy(&r.replay, r.lane.Destination)
	if isOwn || isReplayed {
		b.Kind = Accepted
	}
	return nil
}

// IsRefillFor reports whether the entry has samples that the refill command sends to a destination.
func (b *Batch) IsRefillFor(destination string) bool {
	return b.Late != nil && b.Source == "" && b.Late.IsFor(destination)
}

// IsInBacklogs reports whether the entry is a batch that some lane has to deliver: an accepted batch of the reader's
// lane, or an accepted late batch, even one that is meant for another lane. With a reader of the zero Lane, that is
// every accepted batch.
func (b *Batch) IsInBacklogs() bool { return b.Kind == Accepted || b.Kind == LateOfOthers }

// IsReplayedBy reports whether a destination's replay r sends the batch, which must be within the replay's range. A
// replay omits the batches that another lane still had to deliver when it started. For late batches, those are the ones
// after the late lane's cursor at that time, which r.Except records.
func (b *Batch) IsReplayedBy(r *fsm.Replay, destination string) bool {
	if !b.IsInBacklogs() || !r.Carries(b.Group, b.Index) {
		return false
	}
	if b.Late == nil {
		return true
	}
	passed, wasWaiting := r.Except[fsm.LateLane]
	return b.Late.IsFor(destination) && (!wasWaiting || b.Index <= passed)
}

// lanesOwingLate returns the lanes that still have to deliver a late batch: the late lane, if its cursor has not passed
// the batch, and a running replay that covers it.
func lanesOwingLate(d *fsm.Destination, b *Batch) (list []Lane) {
	if lane, exists := d.Tenants[fsm.LateLane]; exists && lane.Cursor < b.Index && b.Late.IsFor(d.Name) {
		list = append(list, LateLane(d.Name))
	}
	replay, isRunning := d.ReplayCursor()
	isAhead := isRunning && replay.Cursor < b.Index && b.Index <= d.Replay.To
	if isAhead && b.IsReplayedBy(&d.Replay, d.Name) {
		list = append(list, ReplayLane(d.Name))
	}
	return list
}
