package payload

import (
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
)

// batchSpanMax is longer than the scrapes in one request of a source can span. Older samples in a batch have timestamps
// set by their exporter.
const batchSpanMax = 3 * time.Hour

// lossReasons are the reasons of drops that leave a period missing, if they hit a whole batch.
var lossReasons = [...]string{fsm.DroppedTooOld, fsm.DroppedAgeLimit, string(client.OutOfOrder), DroppedUnsendable}

// PeriodOf returns the time range of a batch's samples, without implausible timestamps: it ends at most fsm.FutureMax
// after the batch was accepted, and is at most batchSpanMax long.
func PeriodOf(b *backlog.Batch) fsm.Period {
	to := max(1, min(b.Counts.MaxTime, b.Time+fsm.FutureMax.Milliseconds()))
	return fsm.Period{From: min(max(1, b.Counts.MinTime, to-batchSpanMax.Milliseconds()), to), To: to}
}

// Join merges the account of the group's next batch into a, when both are regrouped together. It does not merge the
// tallies.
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

// recordCut records that the samples before a time are dropped. Lost uses that to report only the beginning of the
// account's period as missing.
func (a *Account) recordCut(before int64, samples uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cutBefore = max(a.cutBefore, before)
	if before > a.Period.From {
		a.cutSamples += samples
	}
}

// Lost returns the period for which the account's samples did not reach the destination, and the most frequent drop
// reason. Normally that is the account's whole period, and cause is empty unless more samples were lost than delivered.
// If only the samples before some time were dropped (cutBefore), the period ends at that time, provided that they were
// the majority or included the whole first batch (up to firstNewest). All samples must already have an outcome.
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
	resumesAtCut := a.Tally.Delivered > 0 && a.Tally.Delivered+a.cutSamples >= all // most of the rest was delivered
	if resumesAtCut && a.cutBefore > p.From && (isMost || a.cutBefore > a.firstNewest) {
		p.To = min(p.To, a.cutBefore-1)
	} else if !isMost {
		cause = ""
	}
	return p, cause
}

// LostOfLate returns the period for which a late batch's samples did not reach the destination, and the main reason.
// cause is empty if at most some series are missing. Late batches never become dead letters, so a refusal for any
// reason leaves their period missing, and is reported as too old. The log holds such samples like those that are too
// old, and a replay closes their gap in the same way.
func (a *Account) LostOfLate() (p fsm.Period, cause string) {
	refused := a.Tally.Dropped[DroppedRefused]
	if refused > 0 && refused+a.Tally.Dropped[fsm.DroppedTooOld] > a.Tally.Delivered {
		return a.Period, fsm.DroppedTooOld
	}
	return a.Lost()
}
