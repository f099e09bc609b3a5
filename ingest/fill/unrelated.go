package fill

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/fsm"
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

// After a long partition, a sender's backlog is older than the table. If the sender may be a replica, the table does not
// hold those samples: hours of them would fill its memory. They stay in the standby buffer, and become late batches if the
// sender turns out to be unrelated.

// upTimes summarizes the timestamps of a source's `up` samples.
type upTimes struct {
	hasOld bool       // some are older than the table
	recent fsm.Period // spans the others; zero if there are none
}

// hasAny reports whether the source has sent any `up`, which shows that it scrapes targets.
func (u upTimes) hasAny() bool { return u.hasOld || u.recent != fsm.Period{} }

// hasCaughtUp reports whether the source has either sent no backlog, or sent a round of scrapes that is recent enough
// for the table to compare. round is the source's scrape interval; seven eighths of it count as a round, to allow for
// jitter.
func (u upTimes) hasCaughtUp(round int64) bool {
	return !u.hasOld || u.recent.To-u.recent.From >= round*7/8
}

// oldUpTo returns the newest sample time that counts as older than the table. Up to that time, which includes the clock
// skew guard, the log may have samples that the table does not know.
func (t *Table) oldUpTo() int64 { return t.unknownUpTo + t.Guard.Milliseconds() }

// recordUpTimes adds the timestamps of a request's `up` samples to u. It sets u.hasOld if one is older than the table,
// and extends u.recent by the others. Together they show whether the source is sending a backlog, and has caught up.
func (t *Table) recordUpTimes(u *upTimes, b Body) {
	for i := range b.Series {
		if !b.Series[i].IsUp() || !isTracked(&b.Series[i]) {
			continue
		}
		b.Times(i, func(ms int64) {
			switch {
			case ms <= t.oldUpTo(): // it is part of a backlog
				u.hasOld = true
			case ms <= b.Believed: // the table can compare this scrape; later times are implausible
				u.recent = fsm.Period{From: min(ms, cmp.Or(u.recent.From, ms)), To: max(ms, u.recent.To)}
			}
		})
	}
}

// recordUpsOfStandby records the times of `up` in the request of a standby that is not known to be a replica. They may
// show that the standby is sending a backlog, which should stay in the buffer instead of being held. If earlier
// requests of that backlog are held already, it sets NeedsRereading, so that the caller starts over. It must be called
// before the request's samples are held.
func (t *Table) recordUpsOfStandby(from sourceID, b Body) {
	if t.isReplica(from) { // its role is known, so its backlog need not wait
		return
	}
	s := t.source(from)
	before := t.backlogUpTo(from)
	t.recordUpTimes(&s.ups, b)
	if before == never && s.first <= t.backlogUpTo(from) { // its first requests had no `up`, and are held
		t.needsRereading = true
	}
}

// NeedsRereading reports whether the caller should call ForgetHeld, and pass the buffered requests to Hold again.
func (t *Table) NeedsRereading() bool { return t.needsRereading }

// backlogUpTo returns the time up to which a standby's samples are left in the buffer instead of being held, or never
// if all may be held. Samples older than the table are left there if the standby may be a replica but is not yet
// recognized as one. The table cannot tell whether the current source has already delivered that period.
func (t *Table) backlogUpTo(from sourceID) int64 {
	if t.isReplica(from) || !t.mayBeFormerReplica(from, t.source(from).ups) {
		return never
	}
	return t.oldUpTo()
}

// backlogOf is backlogUpTo for one series. If the series is being filled from the standby or from one of its replicas,
// the table knows where it ends in the log, so even old samples can be held.
func (t *Table) backlogOf(r *row, from sourceID) int64 {
	isOfStandbys := r.has(isFilled) && !r.has(isOfCurrent) && r.lastBy != 0
	if isOfStandbys && t.source(r.lastBy).replicaSet == t.source(from).replicaSet {
		return never
	}
	return t.backlogUpTo(from)
}

// hasWaitedInVain reports whether to give up a held sample whose source is sending a backlog and has not been
// classified yet. That is so once the sample is overdue by more than startMax (5 minutes). The source may never send
// again, and its samples must not stay in the table forever.
func (t *Table) hasWaitedInVain(from sourceID, d delay) bool {
	return d.overdueBy > startMax && t.backlogUpTo(from) != never
}
