package payload

import (
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/fsm"
)

// batchSpanMax is more than the scrapes in one request of a source can span. Older samples have timestamps of their own.
const batchSpanMax = 3 * time.Hour

// lossReasons are the reasons of drops that leave a period missing, if they hit a whole batch.
var lossReasons = [...]string{fsm.DroppedTooOld, fsm.DroppedAgeLimit, string(client.OutOfOrder), DroppedUnsendable}

// PeriodOf returns the sample times of a batch, as far as they are believed.
func PeriodOf(b *backlog.Batch) fsm.Period {
	to := max(1, min(b.Counts.MaxTime, b.Time+fsm.FutureMax.Milliseconds()))
	return fsm.Period{From: min(max(1, b.Counts.MinTime, to-batchSpanMax.Milliseconds()), to), To: to}
}

// Join adds the account of the group's next batch, which is regrouped with this one. The tallies stay apart.
func (a *Account) Join(next *Account) {
	a.Index = next.Index
	a.Source = next.Source
	a.Backlog = a.Backlog.Plus(next.Backlog)
	switch {
	case next.Period == fsm.Period{}:
	case a.Period == fsm.Period{}:
		a.Period = next.Period
		a.firstNewest = next.firstNewest
	default:
		a.Period = fsm.Period{From: min(a.Period.From, next.Period.From), To: max(a.Period.To, next.Period.To)}
	}
}

// recordCut records that the samples before a time are dropped.
func (a *Account) recordCut(before int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cutBefore = max(a.cutBefore, before)
}

// Lost returns the period of which the destination has not got the account's samples, and why. The cause is empty if it
// lacks no more than some series. All samples must have their outcomes.
func (a *Account) Lost() (p fsm.Period, cause string) {
	var most, all uint64
	for _, reason := range lossReasons {
		n := a.Tally.Dropped[reason]
		all += n
		if n > most {
			most, cause = n, reason
		}
	}
	p = a.Period
	isMost := all > a.Tally.Delivered
	if a.Tally.Delivered > 0 && a.cutBefore > p.From && (isMost || a.cutBefore > a.firstNewest) {
		p.To = min(p.To, a.cutBefore-1)
	} else if !isMost {
		cause = ""
	}
	return p, cause
}

// LostOfLate is Lost for a late batch. That makes no dead letters, so a refusal in any words leaves its period missing.
// The log holds such samples like those that are too old, and a replay closes their gap in the same way.
func (a *Account) LostOfLate() (p fsm.Period, cause string) {
	refused := a.Tally.Dropped[DroppedRefused]
	if refused > 0 && refused+a.Tally.Dropped[fsm.DroppedTooOld] > a.Tally.Delivered {
		return a.Period, fsm.DroppedTooOld
	}
	return a.Lost()
}
