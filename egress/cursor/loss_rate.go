package cursor

import (
	"time"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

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
