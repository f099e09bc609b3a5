package flow

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"regexp"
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
	Since         time.Time // when the state began or, while it is failing, its present cause; see RefusalStatus
	FailingSince  time.Time // the first failure since the lane last worked; zero unless it is failing
	IsTried       bool      // a request with samples has been accepted, or has failed
	IsAboutTenant bool      // the last failure says that the destination refuses or limits the tenant
	FailedAlone   int       // failures since the last success, counting only those after the destination accepted another lane's request
}

// IsFailure reports whether a state is Retrying or Blocked.
func IsFailure(state string) bool { return state == Retrying || state == Blocked }

var httpStatus = regexp.MustCompile(`\bHTTP (\d{3})\b`)

// RefusalStatus returns the HTTP status in a lane's error, which tells causes such as 404 and 401 apart. It returns ""
// if the destination is merely unavailable or overloaded: timeouts, refused connections and 502s alternate during an
// outage, so they are one cause.
func RefusalStatus(why string) string {
	m := httpStatus.FindStringSubmatch(why)
	if m == nil || m[1][0] == '5' || slices.Contains([]string{"408", "425", "429"}, m[1]) {
		return ""
	}
	return m[1]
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

// IsInDoubt is Evidence.isInDoubt.
func (h *Health) IsInDoubt(id fsm.GroupID) bool { return h.evidence.isInDoubt(id) }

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

// set changes the lane's state and the reason for it, and records the time if the state or the cause is a new one. The
// caller holds the lock.
func (h *Health) set(state, why string) {
	if h.report.State != state || RefusalStatus(why) != RefusalStatus(h.report.Why) {
		h.report.Since = h.now()
		h.isConfirmed = false
		h.log.Debug("destination has changed its state", "state", state, "err", why)
	}
	if !IsFailure(state) {
		h.report.FailingSince = time.Time{}
	} else if h.report.FailingSince.IsZero() {
		h.report.FailingSince = h.report.Since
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

// Moment is a logical time that orders the attempts and responses of a destination. Unlike clock times, no two are
// equal.
type Moment uint64

// Evidence records which groups a destination has accepted samples from, and which groups' requests have failed. All
// lanes share it, so a lane whose samples are all refused can learn from the others that the storage works.
type Evidence struct {
	mu          sync.Mutex
	clock       Moment
	accepted    Moment    // the latest acceptance
	failed      Moment    // the latest failure
	began       Moment    // the beginning of the latest attempt that was accepted
	deliveredAt time.Time // when samples were last delivered that are not from the future
	groups      map[fsm.GroupID]groupEvidence
}

type groupEvidence struct {
	accepted, failed Moment
	failedAlone      Moment // the latest failure of a request that contained only this group
	refused          Moment // the latest refusal, whether or not it was confirmed
	reached          int64  // the highest MinTime of its stored pieces
}

// NewEvidence returns the evidence of a destination that has had no request.
func NewEvidence() *Evidence { return &Evidence{groups: map[fsm.GroupID]groupEvidence{}} }

// Now returns a new moment.
func (e *Evidence) Now() Moment {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clock++
	return e.clock
}

// recordAccepted records that the destination has accepted r, for each of its groups. began is when the attempt
// started, or zero if it is not to serve as proof. isStored is false if the destination responded properly but did not
// store the samples. Only stored samples advance g.reached, the sample time that the storage is known to have for the
// group.
func (e *Evidence) recordAccepted(r *payload.Request, began Moment, isStored bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.groups) > fsm.GroupsMax {
		clear(e.groups)
	}
	e.clock++
	e.accepted = e.clock
	e.began = max(e.began, began)
	for _, p := range r.Pieces {
		g := e.groups[p.Account.Group]
		hasTimes := p.Counts.Samples() > 0 && p.Counts.MinTime < math.MaxInt64 // a dead letter has none
		if isStored && hasTimes {
			g.reached = max(g.reached, p.Counts.MinTime)
		}
		g.accepted = e.clock
		e.groups[p.Account.Group] = g
	}
}

// recordFailure records a failure for each group of r. It returns the moment of the destination's latest acceptance.
func (e *Evidence) recordFailure(r *payload.Request) (accepted Moment) {
	isOneGroup := r.Shape().IsOneGroup
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clock++
	e.failed = e.clock
	for _, p := range r.Pieces {
		g := e.groups[p.Account.Group]
		g.failed = e.clock
		if isOneGroup {
			g.failedAlone = e.clock
		}
		e.groups[p.Account.Group] = g
	}
	return e.accepted
}

// RecordRefused records that the destination has judged the samples of a request, and has refused them.
func (e *Evidence) RecordRefused(r *payload.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.clock++
	for _, p := range r.Pieces {
		g := e.groups[p.Account.Group]
		g.refused = e.clock
		e.groups[p.Account.Group] = g
	}
}

// RecordDelivered records that samples were stored that are not from the future.
func (e *Evidence) RecordDelivered() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deliveredAt = time.Now()
}

// SinceDelivery returns the time since the destination last stored samples that are not from the future. It is very
// long if there was no such delivery.
func (e *Evidence) SinceDelivery() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.deliveredAt)
}

// HasFailed reports whether a group's latest request has failed, that is, no request of the group was accepted or
// refused since. A refusal without proof that the destination accepts other samples is recorded as a failure too.
func (e *Evidence) HasFailed(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.groups[id].failed > max(e.groups[id].accepted, e.groups[id].refused)
}

// IsAccepted reports whether a group has had a request accepted, and has not failed since.
func (e *Evidence) IsAccepted(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.groups[id].accepted > e.groups[id].failed
}

// isInDoubt reports whether no request of the group was accepted since the last failure of any group. Such a group has
// not yet shown that it has recovered from an outage.
func (e *Evidence) isInDoubt(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.failed > e.groups[id].accepted
}

// HasProofAfter reports whether the destination has accepted an attempt that started after since. That shows that it is
// not refusing everything, so a refusal can be blamed on the refused samples.
func (e *Evidence) HasProofAfter(since Moment) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.began > since
}

// Others describes how the other groups have fared since some moment, from the viewpoint of one group. Its siblings are
// the other groups of its tenant. TenantAccepted refers to other tenants.
type Others struct {
	TenantAccepted, SiblingAccepted, SiblingFailed bool
	SiblingInDoubt                                 bool // a sibling has failed, though perhaps only in a request shared with this group
	OwnAccepted                                    bool // another request of the group itself was accepted
	// Reached is the newest time that the destination is known to have for the tenant.
	Reached int64
}

// Others reports how the other groups have fared after the moment since, to tell an outage from a failure of only the
// group id or its tenant, which can then get its own lane. A sibling is another group of id's tenant, and
// TenantAccepted refers to any other tenant. SiblingFailed counts only requests that contained no other group, and
// SiblingInDoubt counts all. Reached is the newest sample time that the storage is known to have for id's tenant.
func (e *Evidence) Others(id fsm.GroupID, since Moment) (o Others) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for other, g := range e.groups {
		isAccepted := g.accepted > since
		if other.Tenant != id.Tenant {
			o.TenantAccepted = o.TenantAccepted || isAccepted
			continue
		}
		o.Reached = max(o.Reached, g.reached)
		if other == id {
			o.OwnAccepted = isAccepted
			continue
		}
		o.SiblingAccepted = o.SiblingAccepted || isAccepted
		o.SiblingFailed = o.SiblingFailed || g.failedAlone > since
		o.SiblingInDoubt = o.SiblingInDoubt || g.failed > since
	}
	return o
}
