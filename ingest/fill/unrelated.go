package fill

import (
	"math"
	"slices"

	"github.com/highlander-io/highlander/ingest/standby"
)

// A sender that is not a replica may send in any order: a highlander with newest_first sends its backlog after its live
// samples. No other source can replace any of these samples. The table writes the samples that are in order, and leaves
// the others to late batches.

// writesAlone reports whether a standby has shared nothing with another source so far, and the series' last sample in
// the log, if any, is from that standby. No other source can then replace the standby's samples of the series, so those
// that are out of order are left to late batches.
func (t *Table) writesAlone(r *row, from sourceID) bool {
	isOwn := r.lastBy == from || r.last == never
	return isOwn && !r.has(isOfCurrent) && !t.isReplica(from) && t.isAlone(from)
}

// holdOfUnrelated is holdSample for a series that no other source sends. What it cannot hold is returned as NotJudged,
// which leaves it to a late batch.
func (t *Table) holdOfUnrelated(r *row, h held) standby.Outcome {
	switch {
	case h.time == r.last: // a retry
		return standby.Covered
	case h.time < r.last: // its source sends a backlog after newer samples
		return standby.NotJudged
	}
	if isHeld := t.insertHeld(r, h); !isHeld { // the table is full
		return standby.NotJudged
	}
	return heldForNow
}

// RoleOf returns how a standby relates to the current source. hasNoReplica reports whether it is unrelated to all other
// standbys too.
func (t *Table) RoleOf(source string) (role Role, hasNoReplica bool) {
	id := t.sourceID(source)
	if id == 0 {
		return Undecided, false
	}
	return t.roleOf(id), t.hasNoReplica(id)
}

// LateBefore returns, for each series in the request of a standby without a replica, the time before which only a late
// batch can store its samples. The time is math.MinInt64 for a series that gets no late batch, for example because
// another source writes it. isSettled is false while the table may still write a part of the request as fills; the
// caller must then ask again later.
func (t *Table) LateBefore(b Body, source string) (before []int64, isSettled bool) {
	from := t.sourceID(source)
	if from == 0 || !t.hasNoReplica(from) { // it may have become current since the caller checked
		return nil, false
	}
	before = slices.Repeat([]int64{math.MinInt64}, len(b.Series))
	for i := range b.Series {
		s := &b.Series[i]
		at := t.lookUp(b.Hashes[i])
		switch {
		case !isTracked(s): // it is invalid, or has no samples
			continue
		case at < 0 && t.IsFull(): // it has found no room, so it is not known who else writes it
			continue
		case at < 0: // a new table has not read the request yet
			return nil, false
		case !t.writesAlone(&t.rows[at], from): // a late batch could duplicate another source's samples
			continue
		}
		r := &t.rows[at]
		backlog := t.backlogOf(r, from)
		if s.Counts.MaxTime > max(r.last, backlog) && s.Counts.MaxTime <= b.Believed {
			return nil, false // its newest sample is in order, and is still to be written as a fill
		}
		before[i] = max(r.last, backlog+1)
	}
	return before, true
}
