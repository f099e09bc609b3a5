package flow

import (
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// The states of a delivery.
const (
	Up       = "up"
	Retrying = "retrying"
	Blocked  = "blocked"
)

// Moment counts the attempts and responses of a delivery. Unlike the clock, it tells all of them apart.
type Moment uint64

// Report is the health of a delivery as the status shows it.
type Report struct {
	State, Why    string
	Since         time.Time
	IsTried       bool // a request with samples has been accepted, or has failed
	IsAboutTenant bool // the last failure says that the destination refuses or limits the tenant
	FailedAlone   int  // of a lane: failures since the last success between which the destination accepted others
}

// Health is the one value that says whether a destination accepts the samples of a delivery, and whose.
type Health struct {
	log    *slog.Logger
	now    func() time.Time
	others *Health // of a lane: the health of the delivery for all others

	mu         sync.Mutex
	report     Report
	clock      Moment
	accepted   Moment // the latest acceptance
	failed     Moment // the latest failure
	began      Moment // the beginning of the latest attempt that was accepted
	othersSeen Moment // the latest acceptance of the others at the last failure
	groups     map[fsm.GroupID]groupHealth
}

type groupHealth struct {
	accepted, failed Moment
	failedAlone      Moment // in a request without other groups
	reached          int64  // the newest time that one of its accepted pieces has reached with all samples
}

// NewHealth returns the health of a delivery that is up. Changes are logged for debugging only: operators see problems.
func NewHealth(log *slog.Logger, now func() time.Time, others *Health) *Health {
	groups := map[fsm.GroupID]groupHealth{}
	return &Health{log: log, now: now, others: others, report: Report{State: Up, Since: now()}, groups: groups}
}

// Report returns the present state.
func (h *Health) Report() Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report
}

// IsFailing says whether nothing was accepted since the last failure.
func (h *Health) IsFailing() bool { return h.Report().State != Up }

// IsAccepting says whether the destination has accepted samples, and has not failed since.
func (h *Health) IsAccepting() bool { return h.lastAccepted() > 0 && !h.IsFailing() }

func (h *Health) lastAccepted() Moment {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.accepted
}

// Set changes the state, and the reason why it is not Up.
func (h *Health) Set(state, why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.set(state, why)
}

func (h *Health) set(state, why string) {
	if h.report.State != state {
		h.report.Since = h.now()
		h.log.Debug("destination has changed its state", "state", state, "err", why)
	}
	h.report.State, h.report.Why = state, why
}

// Now returns a new moment.
func (h *Health) Now() Moment {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return h.clock
}

// NoteAccepted notes that the destination has let a request in. began is zero unless that proves that it takes samples.
func (h *Health) NoteAccepted(r *payload.Request, began Moment, isStored bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.groups) > fsm.GroupsMax {
		clear(h.groups)
	}
	h.clock++
	h.accepted, h.began, h.report.FailedAlone = h.clock, max(h.began, began), 0
	for _, p := range r.Pieces {
		g := h.groups[p.Account.Group]
		if isStored && p.Counts.Samples() > 0 && p.Counts.MinTime < math.MaxInt64 { // a dead letter has no times
			g.reached = max(g.reached, p.Counts.MinTime)
		}
		g.accepted = h.clock
		h.groups[p.Account.Group] = g
	}
	h.report.IsTried = true
	h.set(Up, "")
}

// NoteFailure notes that a request was not accepted. Any of its groups may be the cause.
func (h *Health) NoteFailure(r *payload.Request, state, why string, isAboutTenant bool) {
	seen, isOneGroup := Moment(0), r.Shape().IsOneGroup
	if h.others != nil {
		seen = h.others.lastAccepted()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.report.State != Up && seen != h.othersSeen {
		h.report.FailedAlone++
	}
	h.clock++
	h.failed, h.othersSeen, h.report.IsAboutTenant = h.clock, seen, isAboutTenant
	for _, p := range r.Pieces {
		g := h.groups[p.Account.Group]
		if g.failed = h.clock; isOneGroup {
			g.failedAlone = h.clock
		}
		h.groups[p.Account.Group] = g
	}
	h.report.IsTried = true
	h.set(state, why)
}

// NoteNewURL notes that the responses so far have come from another address.
func (h *Health) NoteNewURL() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.report.IsTried = false
}

// HasFailed says whether nothing of a group was accepted since its last failure.
func (h *Health) HasFailed(id fsm.GroupID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.groups[id].failed > h.groups[id].accepted
}

// isInDoubt says whether nothing of a group was accepted since the last failure of any.
func (h *Health) isInDoubt(id fsm.GroupID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed > h.groups[id].accepted
}

// HasProofAfter says whether an attempt that began after a moment was accepted.
func (h *Health) HasProofAfter(since Moment) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.began > since
}

// Others says how other groups than one have fared since a moment. Its siblings are the other groups of its tenant.
type Others struct {
	TenantAccepted, SiblingAccepted, SiblingFailed bool
	SiblingInDoubt                                 bool // one has failed, perhaps only in a request with this group
	OwnAccepted                                    bool // another request of the group itself
	// Reached is the newest time that the destination is known to have for the tenant.
	Reached int64
}

// Others compares a group with the others.
func (h *Health) Others(id fsm.GroupID, since Moment) (o Others) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for other, g := range h.groups {
		if other.Tenant != id.Tenant {
			o.TenantAccepted = o.TenantAccepted || g.accepted > since
			continue
		}
		o.Reached, o.OwnAccepted = max(o.Reached, g.reached), o.OwnAccepted || other == id && g.accepted > since
		o.SiblingAccepted = o.SiblingAccepted || other != id && g.accepted > since
		o.SiblingFailed = o.SiblingFailed || other != id && g.failedAlone > since
		o.SiblingInDoubt = o.SiblingInDoubt || other != id && g.failed > since
	}
	return o
}
