package merge

import (
	"errors"
	"time"

	"github.com/highlander-io/highlander/ingest/internal/fill"
)

// A scrape of another source is of no use after the current source's next one. The table says whether a request should
// wait for one, and why. This file says how, and for how long.

const (
	// formerWaitMax is how long a switchover waits for the rest of the last scrapes of a source that still sends.
	// Prometheus repeats a request after 30 s.
	formerWaitMax = 40 * time.Second

	// A healthy standby sends a scrape up to its batch_send_deadline later. With short intervals, the current source's next
	// scrape can overtake the one that would close a hole, or show that `up` = 0 is false. So a request that ends a hole
	// pauses until the standby's scrape is there, for about that deadline at most. pauseSlack is how much longer than
	// tables.delay that is.
	pauseSlack = time.Second
	pauseStep  = 200 * time.Millisecond
	// pauseCreditMax is how long the requests of a group may pause in a row.
	pauseCreditMax = 15 * time.Second
)

var (
	// ErrAwaitsStandby means that a request of the current source must come again, after a standby has caught up.
	ErrAwaitsStandby = errors.New("the source has missed scrapes, and a standby may still send them; try again")
	errAwaitsFormer  = errors.New("the source that was current before is still sending its last scrapes; try again")
)

// judgeWait returns what keeps an inspected request from being written now: an obstacle for a short wait, or an error for
// a long one, during which its source keeps the request. The caller holds g.lock.
func (f *tables) judgeWait(g *groupTable, w *write) (*obstacle, error) {
	now := f.deps.Now()
	timeout := f.deps.Tracker.Policy(g.id).FailoverTimeout
	if w.pausesUntil.IsZero() {
		w.pausesUntil = now.Add(f.delay(g.id) + pauseSlack)
	}
	var patience fill.Patience
	if now.Sub(g.switchedAt) < formerWaitMax && f.deps.Tracker.IsSending(g.id, g.former) {
		patience.Former = g.former
	}
	if !w.isBackfill() {
		patience.ForCatchUp = g.catchUps.allows(now, timeout)
		patience.ForScrape = now.Before(w.pausesUntil) && g.pauses.allows(now)
	}
	switch g.table.JudgeWait(patience) {
	case fill.ForFormer:
		return nil, errAwaitsFormer
	case fill.ForCatchUp:
		g.catchUps.spend(now, timeout)
		return nil, ErrAwaitsStandby
	case fill.ForScrape:
		g.pauses.spend(now)
		return &obstacle{pause: pauseStep}, nil
	}
	return nil, nil
}

// catchUpBudget lets the requests of a group wait for a standby for one timeout, and then not for three more.
type catchUpBudget struct{ since time.Time }

func (b *catchUpBudget) allows(now time.Time, timeout time.Duration) bool {
	return timeout > 0 && (now.Sub(b.since) < timeout || now.Sub(b.since) >= 4*timeout)
}

func (b *catchUpBudget) spend(now time.Time, timeout time.Duration) {
	if now.Sub(b.since) >= 4*timeout {
		b.since = now
	}
}

// pauseBudget keeps the requests of a group from pausing for more than about half of the time. Otherwise a standby that
// always lags a little could hold the current source back without end.
type pauseBudget struct {
	spent    time.Duration
	at       time.Time // when spent was last brought up to date
	paidUpTo time.Time // shards that pause at the same time pay once
}

func (b *pauseBudget) spentAt(now time.Time) time.Duration { return max(0, b.spent-now.Sub(b.at)/2) }

func (b *pauseBudget) allows(now time.Time) bool { return b.spentAt(now) < pauseCreditMax/2 }

// spend pays for a pause of pauseStep from now on.
func (b *pauseBudget) spend(now time.Time) {
	until := now.Add(pauseStep)
	b.spent = b.spentAt(now) + max(0, min(pauseStep, until.Sub(b.paidUpTo)))
	b.at = now
	b.paidUpTo = until
}
