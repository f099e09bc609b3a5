package repair

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
)

// This file works out what to tell the operator about lost entries. It does not affect what is sent.

// samplePeriod has the oldest and the newest timestamp of a batch. It is zero if there is no such batch.
type samplePeriod struct{ oldest, newest time.Time }

// lostRun is a run of lost entries, with the accepted batches on both sides of it.
type lostRun struct {
	span
	before, after samplePeriod
}

// recordLostRun records a run of lost entries, with the timestamps of the last accepted batch before it. The run may be
// empty; readDir removes those at the end.
func (s *survey) recordLostRun(lost span) {
	s.lost = append(s.lost, lostRun{span: lost, before: s.newest})
}

// recordBatch remembers the timestamps of an accepted batch. It also gives them to the preceding runs of lost entries
// that have no later batch yet, so that the missing period can be estimated from both sides.
func (s *survey) recordBatch(b *fsm.Batch) {
	if b.Counts.Samples() == 0 {
		return
	}
	// A sender may write any timestamp, and JSON has only the years 0 to 9999.
	believable := func(ms int64) time.Time { return time.UnixMilli(min(max(ms, 1), b.Time)).UTC() }
	s.newest = samplePeriod{believable(b.Counts.MinTime), believable(b.Counts.MaxTime)}
	for i := len(s.lost) - 1; i >= 0 && s.lost[i].after.newest.IsZero(); i-- {
		s.lost[i].after = s.newest
	}
}

// progress is a destination's progress according to the readable commands after a lost entry.
type progress struct {
	cursor   uint64
	hasLanes bool
}

// recordMove notes how far a cursor command that follows a lost entry has moved a destination. It serves only to
// estimate the loss. If the command moves a lane (Apart) or defers batches to one, the main cursor no longer shows what
// was delivered, so the destination's later commands are ignored.
func (s *survey) recordMove(d *fsm.Destination, move *fsm.CursorMove) {
	if move.Apart || len(move.Deferred) > 0 {
		s.recordLane(d)
		return
	}
	r := s.reached[d.Name]
	r.cursor = max(r.cursor, move.To)
	s.reached[d.Name] = r
}

// recordLane notes that a destination has delivered out of order since the lost entry, so that deliveredTo ignores its
// later cursor commands.
func (s *survey) recordLane(d *fsm.Destination) { s.reached[d.Name] = progress{hasLanes: true} }

// deliveredTo returns the index up to which a destination had received the log. Lost entries up to that index cost it
// no samples. Cursor commands after a lost entry count only if the destination has no lanes, because its main cursor
// may have left batches to a lane.
func (s *survey) deliveredTo(d *fsm.Destination) uint64 {
	lowest, _, _ := d.LowestCursor()
	if r := s.reached[d.Name]; !r.hasLanes && len(d.Tenants) == 0 {
		return max(lowest.Cursor, r.cursor)
	}
	return lowest.Cursor
}

// describeLoss returns the number of all lost entries, and the part of them that costs samples: the entries that at
// least one destination had not passed yet. The period of that loss reaches from the intact batch before those entries
// to the intact batch after them.
func (s *survey) describeLoss(now time.Time) (all uint64, loss datadir.Loss) {
	for _, lost := range s.lost {
		all += lost.to - lost.from
		passed := lost.to
		for _, d := range s.destinations {
			passed = min(passed, s.deliveredTo(d))
		}
		if passed == lost.to {
			continue
		}
		loss = joinLosses(loss, datadir.Loss{
			Repaired: now.UTC(), Entries: lost.to - max(lost.from, passed), From: lost.before.oldest, To: lost.after.newest,
		})
	}
	return all, loss
}

// joinLosses returns a loss whose period encloses both. If either has an unknown start or end, so does the result.
func joinLosses(earlier, later datadir.Loss) datadir.Loss {
	if earlier.Entries == 0 {
		return later
	}
	later.Entries += earlier.Entries
	if earlier.From.Before(later.From) {
		later.From = earlier.From
	}
	if !later.To.IsZero() && (earlier.To.IsZero() || earlier.To.After(later.To)) {
		later.To = earlier.To
	}
	return later
}
