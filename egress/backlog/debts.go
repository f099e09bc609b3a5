package backlog

import "github.com/highlander-io/highlander/fsm"

// Debts tells which lanes of a destination still have to deliver a batch, so that one pass over the log serves all
// lanes.
type Debts struct {
	dest  *fsm.Destination
	parts []fsm.OvertakenPart
}

// NewDebts returns a view of a destination's present cursors that tells which of its lanes still have to deliver a
// batch.
func NewDebts(d *fsm.Destination) Debts { return Debts{d, d.Overtaken()} }

// LanesOwing returns the lanes that still have to deliver an accepted batch: at most one regular lane, plus the replay
// if it covers the batch.
func (s Debts) LanesOwing(b *Batch) (list []Lane) {
	d := s.dest
	if b.Late != nil {
		return lanesOwingLate(d, b)
	}
	if b.Index > d.Cursor {
		return []Lane{CommonLane(d.Name)}
	}
	if lane := LaneOf(d, b.Group); lane.IsIsolated() && b.Index > d.Tenants[lane.Key()].Cursor {
		list = append(list, lane)
	}
	for _, part := range s.parts {
		if part.Cursor < b.Index && b.Index <= part.To {
			list = append(list, StoredLane(d.Name, part.Lane))
		}
	}
	replay, isRunning := d.ReplayCursor()
	isAhead := isRunning && replay.Cursor < b.Index && b.Index <= d.Replay.To
	if isAhead && d.Replay.Carries(b.Group, b.Index) {
		list = append(list, ReplayLane(d.Name))
	}
	return list
}
