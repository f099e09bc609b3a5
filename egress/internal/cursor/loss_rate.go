package cursor

import (
	"time"

	"github.com/highlander-io/highlander/egress/internal/flow"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A minute is counted in so many slots.
	minuteSlots = 6
	slotTime    = time.Minute / minuteSlots
	// quietPercent is how much of a minute's samples a few series with a second sender may explain.
	quietPercent = 1
)

// lossRates has, for each group of a lane, how much of the last minute was dropped as out of order. That is a minute
// in which batches came into the log, so a backlog is judged like live samples.
type lossRates map[fsm.GroupID]*lossRate

type lossRate struct {
	slots  [minuteSlots]lossSlot
	newest int64 // the newest sample time of a batch of which something was delivered
}

type lossSlot struct{ number, samples, lost uint64 }

// observe takes the next account of the lane, and says whether its group now loses more than quietPercent.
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
	return loss, lost > 0 && 100*loss.Lost > quietPercent*loss.Samples
}

// mayBeRepeat says whether the storage may have an account's samples: from an earlier leader, or because a server
// sends a period a second time, as one with a queue for each node does.
func (r *lossRate) mayBeRepeat(a *payload.Account) bool {
	return a.MayBeRepeat || r.newest-a.Period.To > fsm.GapThreshold(0)
}
