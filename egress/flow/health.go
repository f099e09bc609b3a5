package flow

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

// The states of a lane.
const (
	Up       = "up"
	Retrying = "retrying"
	Blocked  = "blocked"
)

// Report is the health of a lane as the status shows it.
type Report struct {
	State, Why    string
	Since         time.Time
	IsTried       bool // a request with samples has been accepted, or has failed
	IsAboutTenant bool // the last failure says that the destination refuses or limits the tenant
	FailedAlone   int  // failures since the last success, counting only those after the destination accepted another lane's request
}

// Health tracks whether the requests of one lane are currently accepted. It also records each outcome in the
// destination's Evidence.
type Health struct {
	log      *slog.Logger
	now      func() time.Time
	evidence *Evidence

	mu          sync.Mutex
	report      Report
	wasAccepted bool
	isConfirmed bool   // samples were accepted in the present state
	othersSeen  Moment // the destination's latest acceptance at the lane's last failure
}

// NewHealth returns a Health in the state Up. Changes are logged only at debug level, because operators see them as
// problems in the status.
func NewHealth(log *slog.Logger, now func() time.Time, e *Evidence) *Health {
	return &Health{log: log, now: now, evidence: e, report: Report{State: Up, Since: now()}}
}

// Report returns the present state.
func (h *Health) Report() Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report
}

// IsFailing reports whether nothing was accepted since the last failure.
func (h *Health) IsFailing() bool { return h.Report().State != Up }

// HasFailed is Evidence.HasFailed.
func (h *Health) HasFailed(id fsm.GroupID) bool { return h.evidence.HasFailed(id) }

// IsAccepting reports whether the destination has accepted samples of the lane, and has not failed since.
func (h *Health) IsAccepting() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wasAccepted && h.report.State == Up
}

// IsConfirmed is like IsAccepting, but after a pause it is false until the destination has accepted samples again.
func (h *Health) IsConfirmed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.isConfirmed
}

// Set changes the state, and the reason why it is not Up.
func (h *Health) Set(state, why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.set(state, why)
}

// set changes the lane's state and the reason for it, and records the time if the state is a new one. The caller holds
// the lock.
func (h *Health) set(state, why string) {
	if h.report.State != state {
		h.report.Since = h.now()
		h.isConfirmed = false
		h.log.Debug("destination has changed its state", "state", state, "err", why)
	}
	h.report.State = state
	h.report.Why = why
}

// RecordAccepted records that the destination has accepted a request. began is the moment at which the attempt started,
// or zero if the response does not show that the destination accepts samples. isStored is false if the destination
// responded properly but refused the samples, for example for their timestamps. The lane is Up in either case.
func (h *Health) RecordAccepted(r *payload.Request, began Moment, isStored bool) {
	h.evidence.recordAccepted(r, began, isStored)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wasAccepted = true
	h.report.IsTried = true
	h.report.FailedAlone = 0
	h.set(Up, "")
	h.isConfirmed = true
}

// RecordFailure records that a request was not accepted. Any of its groups may be the cause. If the lane was already
// failing, and the destination has accepted another request since the lane's last failure, the failure counts in
// Report.FailedAlone: its cause is the lane, not an outage.
func (h *Health) RecordFailure(r *payload.Request, state, why string, isAboutTenant bool) {
	accepted := h.evidence.recordFailure(r)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.report.State != Up && accepted != h.othersSeen {
		h.report.FailedAlone++
	}
	h.othersSeen = accepted
	h.report.IsTried = true
	h.report.IsAboutTenant = isAboutTenant
	h.set(state, why)
}

// RecordNewURL records that the destination's URL has changed, so the new one has not been tried yet.
func (h *Health) RecordNewURL() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.report.IsTried = false
}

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
