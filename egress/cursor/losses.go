package cursor

import (
	"cmp"
	"time"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

// This file finds runs of lost batches. gaps.go turns them into the gaps of a destination.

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
	// Of a regrouped window, only the beginning may have been too old.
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
