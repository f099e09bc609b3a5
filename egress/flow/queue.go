package flow

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
)

// laneShare says how much of max_shards a lane without live samples may use: 4 means a quarter.
const laneShare = 4

// Queue holds one lane's requests at the gate, and the lane's pauses. The oldest request goes first. While the lane is
// failing, it sends one request at a time, and tenants and groups take turns. Hanging requests delay only their own
// groups.
type Queue struct {
	// MayReorder reports whether requests may overtake one that has stalled. It may be nil.
	MayReorder func() bool

	gate        *Gate
	health      *Health
	isLive      bool
	isIsolated  bool
	isOvertaken bool
	isLate      bool
	most        int // the most requests in flight

	waiting  []*Ticket // sorted by index
	inFlight []*Ticket // sorted by since
	load     load
	lastEnd  time.Time // of a request
	lastTurn uint64
	all      pause
	tenants  map[string]*pause
}

// pause counts consecutive failures, and holds the time before which nothing is sent. Concurrent failures count once.
type pause struct {
	failures int
	until    time.Time
}

// extend makes the pause last at least d from now. It never shortens the pause.
func (p *pause) extend(d time.Duration) {
	if until := time.Now().Add(d); until.After(p.until) {
		p.until = until
	}
}

// Ticket is a request at the gate.
type Ticket struct {
	queue     *Queue
	index     uint64
	group     fsm.GroupID
	size      payload.Size
	admitted  chan struct{}
	since     time.Time
	departure departure
}

// NewQueue returns the queue for a lane.
func (g *Gate) NewQueue(lane backlog.Lane, h *Health) *Queue {
	q := &Queue{
		gate: g, health: h, isLive: lane.IsCommon(), isIsolated: lane.IsIsolated(),
		isOvertaken: lane.Purpose == fsm.OfOvertaken, isLate: lane.Purpose == fsm.OfLate,
		most: g.pace.limits.Shards, tenants: map[string]*pause{},
	}
	if !q.isLive {
		q.most = max(q.most/laneShare, 1)
	}
	return q
}

// Enter waits until a request may be sent. The caller must call Leave, also after an error.
func (q *Queue) Enter(ctx context.Context, r *payload.Request) (*Ticket, error) {
	t := &Ticket{queue: q, index: r.Pieces[0].Account.Index, group: r.Group(), size: r.Size(), admitted: make(chan struct{})}
	q.gate.change(func() {
		at := sort.Search(len(q.waiting), func(i int) bool { return q.waiting[i].index > t.index })
		q.waiting = slices.Insert(q.waiting, at, t)
		if !slices.Contains(q.gate.busy, q) {
			q.gate.busy = append(q.gate.busy, q)
		}
	})
	select {
	case <-t.admitted:
	case <-ctx.Done():
	}
	return t, context.Cause(ctx)
}

// Leave removes a request from the gate after its attempt, or after it has given up waiting. That makes room for the
// next request.
func (q *Queue) Leave(t *Ticket) { q.gate.change(func() { q.gate.release(t) }) }

// choose returns the request that the lane wants to send next, or nil if the lane is paused or full. Normally that is
// the oldest request whose tenant is not paused. A failing lane is full with one request in flight. While the lane is
// failing, or is full of hanging requests, the groups without a request in flight take turns instead.
func (q *Queue) choose(l *admissionPass) (best *Ticket) {
	if l.isPending(q.all.until) {
		return nil
	}
	isFailing := q.health.IsFailing()
	isFull := false
	mayPass := len(q.inFlight) < flightParts && q.MayReorder != nil && q.MayReorder()
	for _, t := range q.waiting {
		if own := q.tenants[t.group.Tenant]; own != nil && l.isPending(own.until) {
			continue
		}
		if len(q.inFlight) > 0 && !isFull {
			isFull = isFailing || len(q.inFlight) >= q.most || !l.fits(t, q.load) && !mayPass
		}
		if !isFull && !isFailing {
			return t
		}
		// A full lane gets another request only if all that are in flight hang, and only for another group.
		if isFull && l.isPending(q.inFlight[len(q.inFlight)-1].since.Add(l.overdue)) {
			return nil
		}
		if slices.ContainsFunc(q.inFlight, func(other *Ticket) bool { return other.group == t.group }) {
			continue
		}
		if best == nil || q.goesBefore(t.group, best.group) {
			best = t
		}
	}
	return best
}

// goesBefore reports whether group a gets the single slot of a failing or hanging lane before group b. Groups that have
// not failed go first: with plain turns, a healthy group would wait for all the failing ones.
func (q *Queue) goesBefore(a, b fsm.GroupID) bool {
	evidence := q.health.evidence
	if hasFailed := evidence.HasFailed(a); hasFailed != evidence.HasFailed(b) {
		return !hasFailed
	}
	return q.gate.hasWaitedLonger(a, b)
}

// RecordAnswer passes a response on to the Pace, which adjusts the limits on size. If a response that neither accepts
// nor refuses the samples has a Retry-After, it pauses the request's tenant.
//
// Only the probes that check the storage's out-of-order window have no log index (t.index is zero). Their delivery
// counts only as a measurement of the round trip. Other probes count like any request.
func (q *Queue) RecordAnswer(t *Ticket, a client.Answer) {
	pace := q.gate.pace
	if a.EndsCompact {
		defer pace.recordFallback()
	}
	switch {
	case a.Outcome == client.Delivered && t.index == 0: // a run of single-sample probes would look like a slow storage
		pace.recordRoundTrip(a.Took)
		return
	case a.Outcome == client.Delivered:
		pace.recordDelivered(t.departure, a)
		return
	case a.Outcome == client.Limited:
		pace.recordLimited(t.group.Tenant)
	case (q.isIsolated || q.isLate) && q.health.Report().FailedAlone > 0:
		// The lane fails while others are accepted, which says nothing about the link.
	default:
		pace.recordFailure(a)
	}
	if a.RetryAfter > 0 && a.Outcome != client.Refused {
		q.gate.change(func() { q.pauseOf(t.group.Tenant).extend(a.RetryAfter) })
	}
}

// pauseOf returns a tenant's own pause in this lane, and creates it if necessary. The caller holds the gate's lock.
func (q *Queue) pauseOf(tenant string) *pause {
	if q.tenants[tenant] == nil {
		q.tenants[tenant] = &pause{}
	}
	return q.tenants[tenant]
}

// BackOff begins a pause after a failure, for one tenant or for the whole lane. It returns the number of failures in a
// row. A failure during a pause neither counts nor extends it, so concurrent requests that fail together count once.
func (q *Queue) BackOff(tenant string, isAboutTenant bool) (inRow int) {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	p := &q.all
	if isAboutTenant {
		p = q.pauseOf(tenant)
	}
	if !time.Now().Before(p.until) {
		p.failures++
		p.extend(q.gate.pace.limits.Backoff(p.failures))
	}
	return p.failures
}

// RecordAccepted ends a series of failures. A pause that is still running is kept, because the destination may have
// asked for it with Retry-After.
func (q *Queue) RecordAccepted(tenant string) {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	q.all.failures = 0
	switch p := q.tenants[tenant]; {
	case p == nil:
	case p.until.After(time.Now()):
		p.failures = 0
	default:
		delete(q.tenants, tenant)
	}
}

// RecordFailedAlone resets the lane's count of failures, because the last one affected only one group while the
// destination works. Otherwise many such groups in a row would make the pause as long as in an outage, and delay the
// healthy groups.
func (q *Queue) RecordFailedAlone() {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	q.all.failures = 0
}

// EndPauses ends all pauses immediately, including those that the destination has asked for.
func (q *Queue) EndPauses() {
	q.gate.change(func() {
		q.all.until = time.Time{}
		clear(q.tenants)
	})
}

// EndPauseOf ends the pause of one tenant.
func (q *Queue) EndPauseOf(tenant string) { q.gate.change(func() { delete(q.tenants, tenant) }) }

// PauseOf returns what is left of a tenant's own pause.
func (q *Queue) PauseOf(tenant string) time.Duration {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	if p := q.tenants[tenant]; p != nil {
		return max(time.Until(p.until), 0)
	}
	return 0
}

// HasGroupInDoubt reports whether any waiting or in-flight request belongs to a group that has had no request accepted
// since the destination's last failure. That group may still be failing, so newest_first does not jump over the backlog
// yet.
func (q *Queue) HasGroupInDoubt() bool {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	isInDoubt := func(t *Ticket) bool { return q.health.evidence.isInDoubt(t.group) }
	return slices.ContainsFunc(q.inFlight, isInDoubt) || slices.ContainsFunc(q.waiting, isInDoubt)
}
