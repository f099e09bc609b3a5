package cursor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	outOfOrder = string(client.OutOfOrder)
	// backlogAge is how long a batch must have waited to count as an outdated backlog. If a younger batch is refused as
	// out of order, another sender writes the same series.
	backlogAge = 10 * time.Second
	// idleWait is how long an idle lane waits before it concludes that samples refused as out of order were not
	// repeats. Repeats would end with the newest sample of each series, which a storage accepts again.
	idleWait = 3 * time.Second
	// busyWait replaces idleWait while the lane has other requests.
	busyWait = 30 * time.Second
	// intervalMax is the scrape interval that is assumed, as an upper bound, for a group whose interval is not known.
	intervalMax = 2 * time.Minute
	// separateGapsMax is the most groups for which one drop records separate gaps.
	separateGapsMax = 256
)

// loss is an uninterrupted run of a group's batches that did not reach the destination.
type loss struct {
	fsm.Period
	cause    string
	isGap    bool // it affects more than a few series, and is not a repeat
	isListed bool // the list of gaps covers its whole period
	// uncommitted counts its out-of-order samples that are not in a cursor command yet.
	uncommitted uint64
	extendedAt  time.Time
	series      *refusedSeries // nil unless the cause is outOfOrder
}

// lastDelivery holds the newest delivered sample time of a group, and the number of samples delivered in its latest
// batches that overlap in time, which is about one scrape.
type lastDelivery struct {
	newest  int64
	samples uint64
}

// gapFinder follows the outcomes of a lane's batches in log order, and finds the periods that are entirely missing from
// the destination.
type gapFinder struct {
	raft      Raft
	lane      backlog.Lane
	delivered map[fsm.GroupID]lastDelivery
	losses    map[fsm.GroupID]*loss
	ended     []fsm.GapRecord     // gaps that are not committed yet
	outdated  uint64              // the uncommitted out-of-order samples of those gaps
	replayed  []fsm.GapRecord     // periods that a replay has delivered
	replayRun map[fsm.GroupID]int // the entry of replayed that the group's next delivered batch extends
}

func newGapFinder(r Raft, lane backlog.Lane) *gapFinder {
	return &gapFinder{
		raft: r, lane: lane, delivered: map[fsm.GroupID]lastDelivery{},
		losses: map[fsm.GroupID]*loss{}, replayRun: map[fsm.GroupID]int{},
	}
}

// record returns a gap of the lane's destination, for one group and period. It does not store the gap.
func (f *gapFinder) record(id fsm.GroupID, p fsm.Period, cause string) fsm.GapRecord {
	return fsm.GapRecord{Group: &id, Destination: f.lane.Destination, Period: p, Cause: cause}
}

// observe updates the destination's gaps from the lane's next account. A replay closes the gaps that it delivers, a
// refused late batch may open one, and any other lane looks for runs of lost batches.
func (f *gapFinder) observe(a *payload.Account) {
	if a.Backlog.Samples == 0 {
		return
	}
	lost, cause := a.Lost()
	switch f.lane.Purpose {
	case fsm.OfReplay:
		f.recordReplayed(a, cause == "" && a.Tally.Delivered > 0)
	case fsm.OfLate:
		f.listRefusedLate(a)
	default:
		f.followInOrder(a, lost, cause)
	}
}

// end closes a group's current loss. If the loss is a gap, it is queued to be listed with the next commit.
func (f *gapFinder) end(id fsm.GroupID) {
	f.queueGap(id, f.losses[id])
	delete(f.losses, id)
}

// queueGap queues a loss to be listed with the next commit, if it is a gap and has grown since it was last listed. Its
// out-of-order samples that no cursor command has counted yet (l.uncommitted) are then added to f.outdated, so that the
// log holds them for a replay. In any case they are no longer undecided.
func (f *gapFinder) queueGap(id fsm.GroupID, l *loss) {
	if l.isGap && !l.isListed {
		f.ended = append(f.ended, f.record(id, l.Period, l.cause))
		f.outdated += l.uncommitted
		l.From = l.To // what an operator has acknowledged meanwhile is not listed again
		l.isListed = true
	}
	l.uncommitted = 0
}

// listRefusedLate queues a gap for the destination if it has refused a late batch that was meant to close a gap of its
// group. The group's gap counts as closed once the batch is in the log, but this destination is still missing the
// period. g.Taken > 0 identifies the group's gaps for which late batches have entered the log.
func (f *gapFinder) listRefusedLate(a *payload.Account) {
	lost, cause := a.LostOfLate()
	if cause == "" {
		return
	}
	for _, g := range f.raft.State.GapsOf(a.Group) {
		if g.Taken > 0 && g.Reaches(lost) && !isAdjacentToOpenGap(lost, &g) {
			f.ended = append(f.ended, f.record(a.Group, extendToEdges(lost, &g), cause))
		}
	}
}

// extendToEdges extends the period of late samples to each edge of the gap that is at most two scrape intervals away.
// Series stop and resume at different times, so the first late scrape may lie that far inside the gap. The destination
// has no samples in between either.
func extendToEdges(samples fsm.Period, g *fsm.GapRecord) fsm.Period {
	margin := 2 * g.Interval
	if samples.From-g.From <= margin {
		samples.From = min(samples.From, g.From)
	}
	if g.To-samples.To <= margin {
		samples.To = max(samples.To, g.To)
	}
	return samples
}

// isAdjacentToOpenGap reports whether some late samples lie within one scrape interval of an edge of the group's gap g,
// while all of g is still listed as missing. Their refusal then needs no separate gap for the destination, because g
// already shows the period. After both servers have restarted, the standby often has just one such scrape.
func isAdjacentToOpenGap(samples fsm.Period, g *fsm.GapRecord) bool {
	isAtEdge := samples.To < g.From+g.Interval || samples.From > g.To-g.Interval
	return isAtEdge && slices.Contains(g.Missing, g.Period)
}

// recordReplayed collects the periods that a replay has delivered. A batch that is refused again ends such a period, so
// that its part of the gap stays open.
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

// isUndecided reports whether samples that were refused as out of order, and that no cursor command has counted yet,
// may be either harmless repeats or an outdated backlog. The cursor waits until that is decided.
func (l *loss) isUndecided() bool { return !l.isGap && l.uncommitted > 0 }

// declareOutdated turns losses into gaps if their samples were refused as out of order, may still be harmless repeats,
// and have waited for the given time since the last refusal. Had they been repeats, their series would have been
// accepted again by then, so they count as an outdated backlog.
func (f *gapFinder) declareOutdated(after time.Duration) {
	for _, l := range f.losses {
		if l.isUndecided() && time.Since(l.extendedAt) >= after {
			l.isGap = true
		}
	}
}

// awaitsEvidence reports whether any samples that were refused as out of order may still turn out to be either repeats
// or an outdated backlog. The cursor should then wait, because the log cannot hold samples for a replay once the cursor
// has passed them.
func (f *gapFinder) awaitsEvidence() bool {
	for _, l := range f.losses {
		if l.isUndecided() {
			return true
		}
	}
	return false
}

// isRefusedAsOutOfOrder reports whether every account of a step had samples refused as out of order, and none
// delivered. Sending such a step again cannot duplicate anything.
func isRefusedAsOutOfOrder(st *Step) bool {
	return len(st.Accounts) > 0 && !slices.ContainsFunc(st.Accounts, func(a *payload.Account) bool {
		return a.IsLeft() || a.Tally.Delivered > 0 || a.Tally.Dropped[outOfOrder] == 0
	})
}

// commit writes the changes to the list of gaps. In tally, which goes into the next cursor command, it reclassifies the
// samples of an outdated backlog as fsm.DroppedOutdated, so that the log holds them for a replay.
func (f *gapFinder) commit(ctx context.Context, tally *payload.Tally) error {
	for id, l := range f.losses {
		f.queueGap(id, l)
	}
	if f.outdated > 0 {
		tally.Drop(fsm.DroppedOutdated, f.outdated)
		tally.Dropped[outOfOrder] -= f.outdated
		if tally.Dropped[outOfOrder] == 0 {
			delete(tally.Dropped, outOfOrder)
		}
	}
	ended, replayed := f.ended, f.replayed
	f.ended = nil
	f.replayed = nil
	f.outdated = 0
	clear(f.replayRun)
	if len(replayed) > 0 && f.hasOpenGap() {
		return f.raft.commitGaps(ctx, fsm.OpClose, f.withoutUnconfirmed(replayed))
	}
	return f.raft.commitGaps(ctx, fsm.OpAdd, ended)
}

// withoutUnconfirmed cuts the missing parts of unconfirmed gaps out of replayed periods. The storage has acknowledged
// those samples before, so another 2xx does not show that it has stored them.
func (f *gapFinder) withoutUnconfirmed(replayed []fsm.GapRecord) []fsm.GapRecord {
	gaps, _ := f.raft.State.Gaps()
	for _, g := range gaps {
		if g.Cause != fsm.CauseUnconfirmed || g.Destination != f.lane.Destination || g.Group == nil {
			continue
		}
		for _, missing := range g.Missing {
			replayed = cutOut(replayed, *g.Group, missing)
		}
	}
	return replayed
}

// cutOut removes a period, including its ends, from the records of a group.
func cutOut(records []fsm.GapRecord, id fsm.GroupID, p fsm.Period) (rest []fsm.GapRecord) {
	for _, r := range records {
		if *r.Group != id {
			rest = append(rest, r)
			continue
		}
		before, after := r, r
		before.To = min(r.To, p.From-1)
		after.From = max(r.From, p.To+1)
		rest = append(rest, before, after)
	}
	return slices.DeleteFunc(rest, func(r fsm.GapRecord) bool { return r.From > r.To })
}

// hasOpenGap reports whether the destination has a gap that a replay could close. Without one, the replayed periods are
// not worth a log entry.
func (f *gapFinder) hasOpenGap() bool {
	gaps, _ := f.raft.State.Gaps()
	return slices.ContainsFunc(gaps, func(g fsm.GapRecord) bool { return g.Destination == f.lane.Destination && !g.IsClosed() })
}

// commitGaps adds or closes gaps. Call it before the cursor command, so that no loss goes unlisted if the leader dies
// between the two.
func (r Raft) commitGaps(ctx context.Context, op string, gaps []fsm.GapRecord) error {
	if len(gaps) == 0 {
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

// The rest of this file finds the runs of lost batches that become gaps.

// followInOrder updates the loss of the account's group, in a lane that delivers samples in their order. lost is the
// period of the account that did not reach the destination, and cause is why, or empty. Lost samples begin or extend
// the loss, and delivered ones may end it. A loss that is long enough becomes a gap, unless its samples were refused as
// out of order and may be harmless repeats.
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

// isLoss reports whether an account's undelivered samples may leave a period missing from the destination, and so begin
// or extend the group's loss. lost is their period, and cause is why they were dropped; it is empty if at most some
// series are affected. last describes the group's newest delivered scrape.
func (f *gapFinder) isLoss(a *payload.Account, lost fsm.Period, cause string) bool {
	if cause == "" {
		return false
	}
	last := f.delivered[a.Group]
	if cause != outOfOrder {
		// An exporter's own timestamps may be too old for the storage, which has the group's other samples of that time.
		return lost.To > last.newest
	}
	// A server is sending a period again, as a server with one queue for each node does.
	if last.newest-lost.To > fsm.GapThreshold(0) {
		return false
	}
	// Only a minority of a delivered scrape's samples are out of order.
	if lost.To <= last.newest && a.Tally.Dropped[outOfOrder] <= last.samples {
		return false
	}
	hasWaited := f.raft.Now().UnixMilli()-a.Proposed >= backlogAge.Milliseconds()
	if hasWaited {
		return true
	}
	// A batch that is refused right after it arrived has series that another sender also writes. That is not a loss,
	// unless the batch is the tail of a refused backlog.
	return f.losses[a.Group] != nil && (a.Tally.Delivered == 0 || a.MayBeRepeat)
}

// extendLoss adds a period to the loss of a group, or begins one. The period is cut so that it starts no earlier than
// the group's newest delivered sample. A different cause ends the current loss first, because a gap has a single cause.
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

// endBeforeBypass ends a run of out-of-order samples if the group's next samples are much newer. That happens when the
// servers wrote directly to the storage for a while, and then returned to highlander. A run of repeats would have ended
// within a scrape interval.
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

// isLongEnough reports whether a loss is long enough to be listed as a gap. The threshold grows with the group's usual
// scrape interval.
func (f *gapFinder) isLongEnough(id fsm.GroupID, l *loss) bool {
	watch, _ := f.raft.State.GapWatch(id)
	return l.To-l.From > fsm.GapThreshold(watch.Interval)
}

// isEndedBy reports whether an account shows that the destination gets the group's samples again, which ends the loss.
// lost is the account's own undelivered period, and cause is the reason for it, or empty. After refusals as out of
// order, one delivered sample is not enough: enough of the group's series must be accepted again.
func (l *loss) isEndedBy(a *payload.Account, lost fsm.Period, cause string) bool {
	if a.Tally.Delivered == 0 || a.Period.To < l.From {
		return false
	}
	if l.cause == outOfOrder {
		return l.series.isGroupAccepted()
	}
	// Of a regrouped range, only the beginning may have been too old.
	return cause == "" || lost.To < a.Period.To
}

// recordDelivery updates the newest delivered time of the account's group, and the number of samples delivered for
// about its last scrape. isLoss compares later refusals with both.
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

const (
	// The last minute is counted in minuteSlots slots.
	minuteSlots = 6
	slotTime    = time.Minute / minuteSlots
	// toleratedLossPercent is the share of a minute's samples that may be lost without a report. A few series that a
	// second sender also writes can explain that much.
	toleratedLossPercent = 1
)

// lossRates tracks, for each group of a lane, how many samples of the last minute were dropped as out of order. The
// minute refers to when the batches entered the log, so a backlog is judged like live samples.
type lossRates map[fsm.GroupID]*lossRate

type lossRate struct {
	slots  [minuteSlots]lossSlot
	newest int64 // the newest sample time of a batch of which something was delivered
}

type lossSlot struct{ number, samples, lost uint64 }

// observe adds the lane's next account, and reports whether its group now loses more than toleratedLossPercent. It
// counts the samples of the last minute that were dropped as out of order, except for possible repeats, which the
// storage already has.
func (rates lossRates) observe(a *payload.Account) (loss flow.GroupLoss, isLarge bool) {
	if len(rates) > fsm.GroupsMax {
		clear(rates)
	}
	if rates[a.Group] == nil {
		rates[a.Group] = &lossRate{}
	}
	r := rates[a.Group]
	lost := a.Tally.Dropped[outOfOrder]
	if r.mayBeRepeat(a) {
		lost = 0
	}
	if a.Tally.Delivered > 0 {
		r.newest = max(r.newest, a.Period.To)
	}
	number := uint64(a.Proposed / slotTime.Milliseconds())
	slot := &r.slots[number%minuteSlots]
	if slot.number != number {
		*slot = lossSlot{number: number}
	}
	slot.samples += a.Backlog.Samples
	slot.lost += lost

	loss.Group = a.Group
	for _, s := range r.slots {
		if number-s.number < minuteSlots {
			loss.Samples += s.samples
			loss.Lost += s.lost
		}
	}
	return loss, lost > 0 && 100*loss.Lost > toleratedLossPercent*loss.Samples
}

// mayBeRepeat reports whether the storage may already have an account's samples, so that their refusal is not a loss.
// An earlier leader may have delivered them. Or they are more than 30 seconds older than the group's newest delivered
// sample, which suggests that a server is sending a period again, as a server with one remote-write queue for each
// highlander node does.
func (r *lossRate) mayBeRepeat(a *payload.Account) bool {
	return a.MayBeRepeat || r.newest-a.Period.To > fsm.GapThreshold(0)
}

// trackedSeriesMax bounds the refused series that are remembered for one loss.
const trackedSeriesMax = 1 << 16

// refusedSeries tracks which series a storage refuses as out of order and which it accepts, to distinguish an outdated
// backlog from harmless refusals.
type refusedSeries struct {
	refused map[uint64]bool // their last sample was refused
	resumed int             // series that were accepted after a refusal
	others  map[uint64]bool // accepted, and not refused before
}

func newRefusedSeries() *refusedSeries {
	return &refusedSeries{refused: map[uint64]bool{}, others: map[uint64]bool{}}
}

// add records the series of the group's next account. A series that is accepted after it was refused counts as resumed,
// which suggests that the refused samples were only repeats.
func (s *refusedSeries) add(a *payload.Account) {
	refused, accepted := a.AnsweredSeries()
	for _, series := range refused {
		if len(s.refused) < trackedSeriesMax {
			s.refused[series] = true
		}
	}
	for _, series := range accepted {
		if s.refused[series] {
			delete(s.refused, series)
			s.resumed++
		} else {
			s.others[series] = true
		}
	}
}

// isGroupAccepted reports whether the storage accepts the group's samples again. A few accepted series do not show
// that: they may belong to a pod that was deleted before the servers bypassed highlander.
func (s *refusedSeries) isGroupAccepted() bool {
	// A new leader resends what the previous one delivered. Those repeats end with the newest sample of each series,
	// which the storage accepts again. A tenth of the series is enough, because in a bypassed backlog no refused series
	// resumes.
	if 10*s.resumed > len(s.refused) {
		return true
	}
	// Another sender writes some of the group's series too, and only these are refused.
	return len(s.others) >= len(s.refused)
}
