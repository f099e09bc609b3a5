package flow

import (
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// Moment counts the attempts and responses of a destination. Unlike the clock, it tells all of them apart.
type Moment uint64

// Evidence says whose samples a destination has accepted, and whose requests have failed. All its lanes add to it and
// ask it, so a lane with only refused samples learns from the others that the storage works.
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
	failedAlone      Moment // in a request without other groups
	refused          Moment // with or without proof
	reached          int64  // the newest time that one of its accepted pieces has reached with all samples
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

// recordFailure returns the moment of the latest acceptance.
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

// SinceDelivery returns the time since RecordDelivered.
func (e *Evidence) SinceDelivery() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.deliveredAt)
}

// HasFailed says whether a group has had no verdict since its last failure. A search for proof that finds none is a
// failure too.
func (e *Evidence) HasFailed(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.groups[id].failed > max(e.groups[id].accepted, e.groups[id].refused)
}

// IsAccepted says whether a group has had a request accepted, and has not failed since.
func (e *Evidence) IsAccepted(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.groups[id].accepted > e.groups[id].failed
}

// isInDoubt says whether nothing of a group was accepted since the last failure of any.
func (e *Evidence) isInDoubt(id fsm.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.failed > e.groups[id].accepted
}

// HasProofAfter says whether an attempt that began after a moment was accepted.
func (e *Evidence) HasProofAfter(since Moment) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.began > since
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
