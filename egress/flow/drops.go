package flow

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
)

// streakGap is how long a reason must go without drops for the next drop to start a new streak.
const streakGap = 10 * time.Minute

// Drop is the last response for which samples were dropped with a reason.
type Drop struct {
	Reason, Answer string
	Time           time.Time
}

// GroupLoss says how many of a group's samples of one minute were dropped as out of order.
type GroupLoss struct {
	Group         fsm.GroupID
	Lost, Samples uint64
	Time          time.Time
}

// Drops remembers the responses that made a destination drop samples. The counters in the state have only the numbers.
type Drops struct {
	log *slog.Logger
	now func() time.Time

	mu   sync.Mutex
	last map[string]Drop // by reason
	loss GroupLoss
}

// NewDrops returns an empty Drops.
func NewDrops(log *slog.Logger, now func() time.Time) *Drops {
	return &Drops{log: log, now: now, last: map[string]Drop{}}
}

// Record remembers the response for which samples are dropped. It logs only the first one of a streak.
func (d *Drops) Record(reason string, a client.Answer) {
	drop := Drop{Reason: reason, Answer: a.String(), Time: d.now()}
	d.mu.Lock()
	before, isKnown := d.last[reason]
	d.last[reason] = drop
	d.mu.Unlock()
	if !isKnown || drop.Time.Sub(before.Time) >= streakGap {
		d.log.Warn("destination refuses samples; they are counted as dropped", "reason", reason, "err", drop.Answer)
	}
}

// RecordLargeLoss remembers a loss that an operator must know of, with the present time.
func (d *Drops) RecordLargeLoss(loss GroupLoss) {
	loss.Time = d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loss = loss
}

// LargeLoss returns the last loss passed to RecordLargeLoss, or the zero value.
func (d *Drops) LargeLoss() GroupLoss {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.loss
}

// List returns the last drop of each reason, sorted by reason.
func (d *Drops) List() []Drop {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Values(d.last), func(a, b Drop) int { return cmp.Compare(a.Reason, b.Reason) })
}
