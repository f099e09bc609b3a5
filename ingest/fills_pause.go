package ingest

import "time"

// A healthy standby sends a scrape up to its batch_send_deadline later. With short intervals, the current source's next
// scrape can overtake the one that would close a hole, or show that `up` = 0 is false. So a request that ends a hole
// pauses until the standby's scrape is there, for about that deadline at most.

const (
	// pauseSlack is how much longer than fills.delay a request may pause.
	pauseSlack = time.Second
	pauseStep  = 200 * time.Millisecond
	// pauseCreditMax is how long the requests of a group may pause in a row.
	pauseCreditMax = 15 * time.Second
)

// pauseBudget keeps the requests of a group from pausing for more than about half of the time. Otherwise a standby that
// always lags a little could hold the current source back without end.
type pauseBudget struct {
	spent    time.Duration
	at       time.Time // when spent was last brought up to date
	paidUpTo time.Time // shards that pause at the same time pay once
}

// take says whether a request may pause for pauseStep from now on, and pays for that.
func (b *pauseBudget) take(now time.Time) bool {
	b.spent = max(0, b.spent-now.Sub(b.at)/2)
	b.at = now
	if b.spent >= pauseCreditMax/2 {
		return false
	}
	until := now.Add(pauseStep)
	b.spent += max(0, min(pauseStep, until.Sub(b.paidUpTo)))
	b.paidUpTo = until
	return true
}
