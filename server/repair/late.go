package repair

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Late batches need no particular order, so undelivered ones are appended to the end of the new log, once for each
// destination that has not received them.

// keepLate saves an entry of the old log for writeLate if it is an undelivered late batch. It saves one copy for each
// destination that the batch is meant for and that had not passed it. A destination without a lane for late batches had
// received all of them up to known, the last index at which the old state is exact.
func (b *builder) keepLate(index uint64, entry []byte) {
	if kind, err := fsm.PeekKind(entry); err != nil || kind != fsm.KindLateBatch {
		return
	}
	known := b.old.exactTo
	if b.old.isExact {
		known = b.old.state.Applied()
	}
	for _, c := range b.cursors {
		passed := known // without a lane, the destination had received all late batches
		if lane, waits := c.old.Tenants[fsm.LateLane]; waits {
			passed = lane.Cursor
		}
		if index <= passed {
			continue
		}
		_, command, err := fsm.Decode(slices.Clone(entry))
		if late, isLate := command.(*fsm.LateBatch); err == nil && isLate && late.IsFor(c.old.Name) {
			late.Destination = c.old.Name
			late.RequestID = fsm.RequestID{} // the copy for another destination must not count as a duplicate
			late.Closes = nil                // writeGaps restores the gap, which already accounts for this batch
			b.late = append(b.late, late)
		}
	}
}

// writeLate appends the late batches that keepLate has saved.
func (b *builder) writeLate() {
	for i, late := range b.late {
		if _, exists := b.state.Group(late.Group); !exists { // an empty Counters command creates the group
			b.require(&fsm.Counters{Origin: reasonRepair, Seq: uint64(i + 1), Groups: []fsm.GroupCounters{{Group: late.Group}}, Time: b.now})
		}
		b.require(late)
		b.batches++
	}
}
