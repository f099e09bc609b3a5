package flow

import (
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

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
