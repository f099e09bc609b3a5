package cursor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	outOfOrder = string(client.OutOfOrder)
	// backlogAge is how long a batch must have waited to be outdated. A younger one that is out of order has the series
	// of another sender.
	backlogAge = 10 * time.Second
	// idleWait is how long a lane must have had nothing to send until samples that were out of order are no repeats.
	// Repeats end with the newest sample of each series, which a storage accepts again.
	idleWait = 3 * time.Second
	// busyWait is the same for a lane that has other requests.
	busyWait = 30 * time.Second
	// intervalMax is the longest scrape interval that is expected of a group whose own is not known.
	intervalMax = 2 * time.Minute
	// groupsApartMax is how many groups get a gap each from one drop.
	groupsApartMax = 256
)

// loss is a run of a group's batches that the destination has not got, with none between them that it has.
type loss struct {
	fsm.Period
	cause    string
	isGap    bool // it is more than single series, and no repeat
	isListed bool // the list has its whole period
	// uncommitted counts its samples that were out of order, and that no command has yet.
	uncommitted uint64
	extendedAt  time.Time
	series      *refusedSeries // nil unless the cause is outOfOrder
}

// lastDelivery is the newest sample time of a group that was delivered, with the number of samples up to that time
// in the last batches.
type lastDelivery struct {
	newest  int64
	samples uint64
}

// gapFinder follows the outcomes of a lane's batches, in the order of the log, and finds the periods that the destination
// lacks as a whole.
type gapFinder struct {
	raft      Raft
	lane      backlog.Lane
	delivered map[fsm.GroupID]lastDelivery
	losses    map[fsm.GroupID]*loss
	ended     []fsm.GapRecord // gaps that the list does not have yet
	outdated  uint64          // the uncommitted samples of these
	replayed  []fsm.GapRecord // periods that a replay has delivered
	replayRun map[fsm.GroupID]int
}

func newGapFinder(r Raft, lane backlog.Lane) *gapFinder {
	return &gapFinder{
		raft: r, lane: lane, delivered: map[fsm.GroupID]lastDelivery{},
		losses: map[fsm.GroupID]*loss{}, replayRun: map[fsm.GroupID]int{},
	}
}

func (f *gapFinder) record(id fsm.GroupID, p fsm.Period, cause string) fsm.GapRecord {
	return fsm.GapRecord{Group: &id, Destination: f.lane.Destination, Period: p, Cause: cause}
}

// observe takes the next account of the lane.
func (f *gapFinder) observe(a *payload.Account) {
	if a.Backlog.Samples == 0 || f.raft.State.FeatureLevel() < fsm.Level5 {
		return
	}
	lost, cause := a.Lost()
	switch f.lane.Purpose {
	case backlog.Replay:
		f.recordReplayed(a, cause == "" && a.Tally.Delivered > 0)
	case backlog.Late:
		f.listRefusedLate(a.Group, lost, cause)
	default:
		f.followInOrder(a, lost, cause)
	}
}

// followInOrder begins, extends or ends the loss of a group, for a lane that delivers the group's samples in their order.
func (f *gapFinder) followInOrder(a *payload.Account, lost fsm.Period, cause string) {
	isLost := f.isLoss(a, lost, cause)
	if isLost {
		f.extendLoss(a, lost, cause)
	} else {
		f.endBeforeBypass(a)
	}
	if l := f.losses[a.Group]; l != nil {
		if l.series != nil {
			l.uncommitted += a.Tally.Dropped[outOfOrder]
			l.series.add(a)
		}
		isOver := l.isEndedBy(a, lost, cause)
		mayBeRepeats := l.cause == outOfOrder && (a.MayBeRepeat || isOver)
		if isLost && !mayBeRepeats && f.isLongEnough(a.Group, l) {
			l.isGap = true
		}
		if !isOver {
			return
		}
		f.end(a.Group)
	}
	f.recordDelivery(a)
}

// isLoss says whether the samples that an account has lost may leave a period missing.
func (f *gapFinder) isLoss(a *payload.Account, lost fsm.Period, cause string) bool {
	if cause == "" {
		return false
	}
	last := f.delivered[a.Group]
	if cause != outOfOrder {
		// An exporter's own timestamps may be too old for the storage, which has the group's other samples of that time.
		return lost.To > last.newest
	}
	// The same holds for a few series that are out of order, but not if it is the delivered ones that are few.
	if lost.To <= last.newest && a.Tally.Dropped[outOfOrder] <= last.samples {
		return false
	}
	hasWaited := f.raft.Now().UnixMilli()-a.Proposed >= backlogAge.Milliseconds()
	if hasWaited {
		return true
	}
	// What is refused as soon as it arrives has the series of another sender, unless it is the end of a refused backlog.
	return f.losses[a.Group] != nil && (a.Tally.Delivered == 0 || a.MayBeRepeat)
}

// extendLoss adds a period to the loss of a group, or begins one.
func (f *gapFinder) extendLoss(a *payload.Account, p fsm.Period, cause string) {
	p.From = min(max(p.From, f.delivered[a.Group].newest), p.To)
	if l := f.losses[a.Group]; l != nil && l.cause != cause {
		f.end(a.Group)
	}
	l := f.losses[a.Group]
	if l == nil {
		l = &loss{Period: p, cause: cause}
		if cause == outOfOrder {
			l.series = newRefusedSeries()
		}
		f.losses[a.Group] = l
	}
	l.Period = fsm.Period{From: min(l.From, p.From), To: max(l.To, p.To)}
	l.isListed = false
	l.extendedAt = time.Now()
}

// endBeforeBypass ends a run of samples that were out of order, if the group's next ones are much newer. The servers have
// written to the storage directly in between, and have come back. Repeats would have ended within a scrape interval.
func (f *gapFinder) endBeforeBypass(next *payload.Account) {
	l := f.losses[next.Group]
	if l == nil || l.cause != outOfOrder {
		return
	}
	watch, _ := f.raft.State.GapWatch(next.Group)
	if next.Period.From-l.To <= fsm.GapThreshold(cmp.Or(watch.Interval, intervalMax.Milliseconds())) {
		return
	}
	if f.isLongEnough(next.Group, l) {
		l.isGap = true
	}
	f.end(next.Group)
}

func (f *gapFinder) isLongEnough(id fsm.GroupID, l *loss) bool {
	watch, _ := f.raft.State.GapWatch(id)
	return l.To-l.From > fsm.GapThreshold(watch.Interval)
}

// isEndedBy says whether an account shows that the destination gets the group's samples again.
func (l *loss) isEndedBy(a *payload.Account, lost fsm.Period, cause string) bool {
	if a.Tally.Delivered == 0 || a.Period.To < l.From {
		return false
	}
	if l.cause == outOfOrder {
		return l.series.isGroupAccepted()
	}
	// Of a regrouped window, only the beginning may have been too old.
	return cause == "" || lost.To < a.Period.To
}

func (f *gapFinder) recordDelivery(a *payload.Account) {
	if a.Tally.Delivered == 0 {
		return
	}
	last := f.delivered[a.Group]
	if a.Period.From > last.newest {
		last.samples = 0
	}
	f.delivered[a.Group] = lastDelivery{max(last.newest, a.Period.To), last.samples + a.Tally.Delivered}
}

// end ends the loss of a group.
func (f *gapFinder) end(id fsm.GroupID) {
	f.queueGap(id, f.losses[id])
	delete(f.losses, id)
}

// queueGap hands what is new of a gap to the next command.
func (f *gapFinder) queueGap(id fsm.GroupID, l *loss) {
	if l.isGap && !l.isListed {
		f.ended = append(f.ended, f.record(id, l.Period, l.cause))
		f.outdated += l.uncommitted
		l.From = l.To // what an operator has acknowledged meanwhile is not listed again
		l.isListed = true
	}
	l.uncommitted = 0
}

// listRefusedLate passes a gap on to the destination, if late batches have closed it for the group and are refused here.
func (f *gapFinder) listRefusedLate(id fsm.GroupID, lost fsm.Period, cause string) {
	if cause == "" {
		return
	}
	for _, g := range f.raft.State.GapsOf(id) {
		if g.Taken > 0 && g.From <= lost.From && lost.To <= g.To {
			f.ended = append(f.ended, f.record(id, lost, cause))
		}
	}
}

func (f *gapFinder) recordReplayed(a *payload.Account, isDelivered bool) {
	i, continuesRun := f.replayRun[a.Group]
	switch {
	case !isDelivered:
		delete(f.replayRun, a.Group)
	case continuesRun:
		p := &f.replayed[i].Period
		*p = fsm.Period{From: min(p.From, a.Period.From), To: max(p.To, a.Period.To)}
	default:
		f.replayRun[a.Group] = len(f.replayed)
		stored := f.record(a.Group, a.Period, "")
		stored.ClosedBy = fsm.ClosedByReplay
		f.replayed = append(f.replayed, stored)
	}
}

// awaitsEvidence says whether the cursor should wait, because samples that were out of order may yet turn out to be an
// outdated backlog, which the log must hold. They are one if the group has had no outcome for the given time.
func (f *gapFinder) awaitsEvidence(patience time.Duration) (is bool) {
	for _, l := range f.losses {
		switch {
		case l.isGap || l.uncommitted == 0:
		case time.Since(l.extendedAt) >= patience:
			l.isGap = true
		default:
			is = true
		}
	}
	return is
}

// isRefusedAsOutOfOrder says whether the destination has nothing new from a step, so that it cannot be repeated either.
func isRefusedAsOutOfOrder(st *Step) bool {
	return len(st.Accounts) > 0 && !slices.ContainsFunc(st.Accounts, func(a *payload.Account) bool {
		return a.IsLeft() || a.Tally.Delivered > 0 || a.Tally.Dropped[outOfOrder] == 0
	})
}

// commit writes what has changed into the list of gaps. It marks the samples of an outdated backlog in the tally of the
// cursor command that follows, so that the log holds them.
func (f *gapFinder) commit(ctx context.Context, tally *payload.Tally) error {
	for id, l := range f.losses {
		f.queueGap(id, l)
	}
	if f.outdated > 0 {
		tally.Drop(fsm.DroppedOutdated, f.outdated)
		if tally.Dropped[outOfOrder] -= f.outdated; tally.Dropped[outOfOrder] == 0 {
			delete(tally.Dropped, outOfOrder)
		}
	}
	ended, replayed := f.ended, f.replayed
	f.ended, f.replayed, f.outdated = nil, nil, 0
	clear(f.replayRun)
	if len(replayed) > 0 && f.hasOpenGap() {
		return f.raft.commitGaps(ctx, fsm.OpClose, replayed)
	}
	return f.raft.commitGaps(ctx, fsm.OpAdd, ended)
}

func (f *gapFinder) hasOpenGap() bool {
	gaps, _ := f.raft.State.Gaps()
	return slices.ContainsFunc(gaps, func(g fsm.GapRecord) bool { return g.Destination == f.lane.Destination && !g.IsClosed() })
}

// commitGaps comes before the cursor command, so that no loss goes unlisted if the leader dies between them.
func (r Raft) commitGaps(ctx context.Context, op string, gaps []fsm.GapRecord) error {
	if len(gaps) == 0 || r.State.FeatureLevel() < fsm.Level5 {
		return nil
	}
	now := r.Now().UnixMilli()
	for i := range gaps {
		gaps[i].Found = now
	}
	for some := range slices.Chunk(gaps, fsm.GapsPerCommand) {
		if err := r.Commit(ctx, &fsm.GapOp{Op: op, Gaps: some, Time: now}); err != nil {
			return fmt.Errorf("write the gaps of %q: %w", gaps[0].Destination, err)
		}
	}
	return nil
}

// droppedPeriods has the sample times of the batches that a drop passes, by group.
type droppedPeriods map[fsm.GroupID]fsm.Period

func (d droppedPeriods) add(b *backlog.Batch) {
	if b.Counts.Samples() == 0 {
		return
	}
	p := payload.PeriodOf(b)
	if known, isKnown := d[b.Group]; isKnown {
		p = fsm.Period{From: min(p.From, known.From), To: max(p.To, known.To)}
	}
	d[b.Group] = p
}

// gaps returns a gap for each group, or one for all if they are very many.
func (d droppedPeriods) gaps(destination, cause string) (gaps []fsm.GapRecord) {
	for _, id := range slices.SortedFunc(maps.Keys(d), fsm.GroupID.Compare) {
		gaps = append(gaps, fsm.GapRecord{Group: &id, Destination: destination, Period: d[id], Cause: cause})
	}
	if len(gaps) <= groupsApartMax {
		return gaps
	}
	all := fsm.GapRecord{Destination: destination, Period: gaps[0].Period, Cause: cause}
	for _, p := range d {
		all.Period = fsm.Period{From: min(p.From, all.From), To: max(p.To, all.To)}
	}
	return []fsm.GapRecord{all}
}
