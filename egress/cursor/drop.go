package cursor

import (
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// dropEntries is how many log entries one round of commands covers. If a drop is cancelled, its completed rounds
	// stay in effect.
	dropEntries = 1 << 16
	// dropCommands is how many cursor commands are proposed at once, so that they share their fsyncs.
	dropCommands = 64
)

// Drop describes a request to advance all cursors of a destination to an index, without delivering the batches.
type Drop struct {
	Log         backlog.Log
	Destination string
	To          uint64
	Reason      string
	WithReplay  bool
}

// destination returns the current state of the drop's destination. It omits the replay's cursor unless the drop is to
// move that too.
func (d Drop) destination() *fsm.Destination {
	dest, _ := d.Log.State.Destination(d.Destination)
	if !d.WithReplay {
		dest = dest.WithoutReplay()
	}
	return &dest
}

// Lanes lists the lanes whose cursors the drop moves, the common one first.
func (d Drop) Lanes() []backlog.Lane {
	return slices.DeleteFunc(backlog.Lanes(d.destination()), func(lane backlog.Lane) bool {
		at, _, exists := lane.Position(d.Log.State)
		return !exists || at >= d.To
	})
}

// Drop carries out d, and returns the number of dropped samples according to the batch headers. None of the affected
// lanes may be delivering during the call.
func (r Raft) Drop(ctx context.Context, d Drop) (samples uint64, err error) {
	for _, lane := range d.Lanes() {
		at, _, _ := lane.Position(r.State)
		if err := r.DiscardUncounted(ctx, lane, at); err != nil {
			return 0, err
		}
	}
	_, from := backlog.Lowest(d.destination())
	for round := d; from < d.To; from = round.To {
		round.To = min(from+dropEntries, d.To)
		moves, err := round.count(ctx, from)
		if err == nil {
			err = r.commitMoves(ctx, moves)
		}
		if err != nil {
			return samples, err
		}
		for _, move := range moves {
			samples += move.passed.Samples
		}
	}
	return samples, nil
}

// move is the part of a drop that concerns one lane.
type move struct {
	from, to uint64
	passed   fsm.Backlog
	reason   string
	periods  DroppedPeriods
}

// count reads the entries in (after, d.To] once, and returns the cursor move for each lane. Each move has the totals
// and sample times of the batches that its lane would still have had to deliver.
func (d Drop) count(ctx context.Context, after uint64) (map[backlog.Lane]*move, error) {
	moves := map[backlog.Lane]*move{}
	for _, lane := range d.Lanes() {
		at, end, _ := lane.Position(d.Log.State)
		if lane.Purpose == fsm.OfLate { // it waits for the common cursor, which this drop moves too
			end = d.To
		}
		moves[lane] = &move{from: at, to: min(d.To, end), reason: d.Reason, periods: DroppedPeriods{}}
	}
	debts, lastBatch := d.destination().Debts(), after
	for b, err := range d.Log.Read(ctx, backlog.Lane{}, after, d.To) {
		if err != nil {
			return nil, err
		}
		if b.Kind != backlog.Other {
			lastBatch = b.Index
		}
		if !b.IsInBacklogs() {
			continue
		}
		for _, lane := range debts.LanesOwing(b.Group, b.Index, b.Late) {
			if m := moves[backlog.Lane{Destination: d.Destination, Lane: lane}]; m != nil { // nil: the destination has just been forgotten
				m.passed = m.passed.Plus(b.Backlog())
				m.periods.Add(b)
			}
		}
	}
	if common := moves[backlog.CommonLane(d.Destination)]; common != nil {
		common.to = lastBatch // entries without samples are not worth a cursor command
	}
	return moves, nil
}

// commitMoves commits the moves, and the common cursor's move last. By then the isolated lanes have caught up and
// ended, so that move does not have to leave batches to them.
func (r Raft) commitMoves(ctx context.Context, moves map[backlog.Lane]*move) error {
	for _, isCommon := range [...]bool{false, true} {
		var all errgroup.Group
		all.SetLimit(dropCommands)
		for lane, m := range moves {
			if lane.IsCommon() == isCommon && m.to > m.from {
				all.Go(func() error { return r.commitMove(ctx, lane, m) })
			}
		}
		if err := all.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// commitMove advances one lane's cursor for a drop, and counts the samples that it passes as dropped. It lists their
// periods as gaps first, so that the loss is not forgotten if the leader dies in between.
func (r Raft) commitMove(ctx context.Context, lane backlog.Lane, m *move) error {
	if lane.Purpose == fsm.OfOvertaken || !lane.IsBehindLive() { // dropping a replay or late batches opens no new gap
		if err := r.ListGaps(ctx, m.periods, lane.Destination, m.reason); err != nil {
			return err
		}
	}
	var tally payload.Tally
	tally.Drop(m.reason, m.passed.Samples)
	return r.moveCursor(ctx, lane, &fsm.CursorMove{
		From: m.from, To: m.to, Entries: m.passed.Entries, Samples: m.passed.Samples, Bytes: m.passed.Bytes,
		Dropped: tally.Dropped,
	})
}

// ListGaps lists periods as gaps of a destination.
func (r Raft) ListGaps(ctx context.Context, periods DroppedPeriods, destination, cause string) error {
	return r.commitGaps(ctx, fsm.OpAdd, periods.gaps(destination, cause))
}

// DroppedPeriods has the sample times of the batches that a drop passes, by group.
type DroppedPeriods map[fsm.GroupID]fsm.Period

// Add extends the dropped period of the batch's group, so that it includes the batch's sample times.
func (d DroppedPeriods) Add(b *backlog.Batch) {
	if b.Counts.Samples() > 0 {
		d.Extend(b.Group, payload.PeriodOf(b))
	}
}

// Extend extends a group's period, so that it includes p.
func (d DroppedPeriods) Extend(id fsm.GroupID, p fsm.Period) {
	if known, isKnown := d[id]; isKnown {
		p = fsm.Period{From: min(p.From, known.From), To: max(p.To, known.To)}
	}
	d[id] = p
}

// gaps returns a gap for each group, or a single gap for all groups if there are more than separateGapsMax.
func (d DroppedPeriods) gaps(destination, cause string) (gaps []fsm.GapRecord) {
	for _, id := range slices.SortedFunc(maps.Keys(d), fsm.GroupID.Compare) {
		gaps = append(gaps, fsm.GapRecord{Group: &id, Destination: destination, Period: d[id], Cause: cause})
	}
	if len(gaps) <= separateGapsMax {
		return gaps
	}
	all := fsm.GapRecord{Destination: destination, Period: gaps[0].Period, Cause: cause}
	for _, p := range d {
		all.Period = fsm.Period{From: min(p.From, all.From), To: max(p.To, all.To)}
	}
	return []fsm.GapRecord{all}
}
