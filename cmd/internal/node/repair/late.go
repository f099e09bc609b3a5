package repair

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Late batches have no order to keep, so those that still wait go to the end of the new log: once for each destination
// that has not had them.

// keepLate notes an entry of the old log if it is a late batch.
func (b *builder) keepLate(index uint64, entry []byte) {
	if kind, err := fsm.PeekKind(entry); err != nil || kind != fsm.KindLateBatch {
		return
	}
	known := b.old.exactTo
	if b.old.isExact {
		known = b.old.state.Applied()
	}
	for _, c := range b.cursors {
		passed := known // without a lane, the destination had had all of them
		if lane, waits := c.old.Tenants[fsm.LateLane]; waits {
			passed = lane.Cursor
		}
		if index <= passed {
			continue
		}
		_, command, err := fsm.Decode(slices.Clone(entry))
		if late, isLate := command.(*fsm.LateBatch); err == nil && isLate && late.IsFor(c.old.Name) {
			late.Destination = c.old.Name
			late.RequestID = fsm.RequestID{} // the copy for another destination is no duplicate
			late.Closes = nil                // writeGaps restores its gap, which has taken it already
			b.late = append(b.late, late)
		}
	}
}

// writeLate appends the late batches that keepLate has noted.
func (b *builder) writeLate() {
	for i, late := range b.late {
		if _, exists := b.state.Group(late.Group); !exists { // counters without counts make it known
			b.require(&fsm.Counters{Origin: reasonRepair, Seq: uint64(i + 1), Groups: []fsm.GroupCounters{{Group: late.Group}}, Time: b.now})
		}
		b.require(late)
		b.batches++
	}
}
