// Package flow decides when a request may be sent, and how large it may be. It learns that from the responses.
package flow

import (
	"context"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

// overdueAfter is how much longer than usual requests may take until another group gets a request beside them.
const overdueAfter = time.Second

// Limits are what the operator has set for a destination.
type Limits struct {
	Samples, Shards        int
	Bytes                  int64 // of one request, decoded
	HasBandwidth           bool  // the bytes per second are limited
	HasDeadline            bool  // samples wait, to save bytes
	Timeout                time.Duration
	MinBackoff, MaxBackoff time.Duration
}

// Gate decides when a request may be sent: the oldest first, and as many side by side as the pace allows. While the
// destination fails there is one at a time, and tenants and groups take turns. Requests that hang hold up only their
// own groups.
type Gate struct {
	most   int // requests in flight
	pace   *Pace
	health *Health

	mu       sync.Mutex
	waiting  []*Ticket // sorted by index
	inFlight []*Ticket // sorted by since
	bytes    int
	peak     int // most requests in flight since TakePeak
	all      pause
	tenants  map[string]*pause
	turn     uint64
	turns    map[fsm.GroupID]uint64 // the last turn of each group; without a name, of each tenant
	timer    *time.Timer            // calls admit when the next wait ends
}

// pause is a series of failures, and the time before which nothing is sent. Requests that fail side by side count once.
type pause struct {
	failures int
	until    time.Time
}

// Ticket is a request at the gate.
type Ticket struct {
	index     uint64
	group     fsm.GroupID
	size      payload.Size
	admitted  chan struct{}
	since     time.Time
	departure departure
}

// NewGate returns a gate for so many requests side by side.
func NewGate(most int, p *Pace, h *Health) *Gate {
	return &Gate{most: most, pace: p, health: h, tenants: map[string]*pause{}, turns: map[fsm.GroupID]uint64{}}
}

// Enter waits until a request may be sent. The caller must call Leave, also after an error.
func (g *Gate) Enter(ctx context.Context, r *payload.Request) (*Ticket, error) {
	t := &Ticket{index: r.Pieces[0].Account.Index, group: r.Group(), size: r.Size(), admitted: make(chan struct{})}
	g.change(func() {
		at := sort.Search(len(g.waiting), func(i int) bool { return g.waiting[i].index > t.index })
		g.waiting = slices.Insert(g.waiting, at, t)
	})
	select {
	case <-t.admitted:
	case <-ctx.Done():
	}
	return t, context.Cause(ctx)
}

// Leave makes room for the next request.
func (g *Gate) Leave(t *Ticket) {
	g.change(func() {
		if i := slices.Index(g.inFlight, t); i >= 0 {
			g.inFlight, g.bytes = slices.Delete(g.inFlight, i, i+1), g.bytes-t.size.Stored
		} else {
			g.waiting = slices.DeleteFunc(g.waiting, func(w *Ticket) bool { return w == t })
		}
	})
}

// change runs do under the lock, and then lets in as many waiting requests as may be sent.
func (g *Gate) change(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
	if g.timer != nil {
		g.timer.Stop()
	}
	i, wait := g.choose()
	for ; i >= 0; i, wait = g.choose() {
		t := g.waiting[i]
		g.waiting, g.inFlight, g.bytes = slices.Delete(g.waiting, i, i+1), append(g.inFlight, t), g.bytes+t.size.Stored
		if len(g.turns) > 2*fsm.GroupsMax {
			clear(g.turns)
		}
		g.turn, g.peak = g.turn+1, max(g.peak, len(g.inFlight))
		g.turns[t.group], g.turns[fsm.GroupID{Tenant: t.group.Tenant}] = g.turn, g.turn
		t.since, t.departure = time.Now(), g.pace.depart(t.size, g.bytes)
		close(t.admitted)
	}
	if wait > 0 {
		g.timer = time.AfterFunc(wait, func() { g.change(func() {}) })
	}
}

// choose returns the position of the next request to be sent. Otherwise it returns -1, and when that may change.
func (g *Gate) choose() (best int, wait time.Duration) {
	now, isFailing, room, isFull := time.Now(), g.health.IsFailing(), g.pace.BytesInFlight(), false
	mustWait := func(until time.Time) bool {
		left := until.Sub(now)
		if left > 0 && (wait == 0 || left < wait) {
			wait = left
		}
		return left > 0
	}
	best = -1
	for i, t := range g.waiting {
		if own := g.tenants[t.group.Tenant]; mustWait(g.all.until) || own != nil && mustWait(own.until) {
			continue
		}
		n := len(g.inFlight) // a request that was planned for more room counts as an ordinary one, or it would go alone
		isFull = isFull || n > 0 && (isFailing || n >= g.most || g.bytes+min(t.size.Stored, room/flightParts) > room)
		switch {
		case !isFull && !isFailing:
			return i, 0
		case isFull && mustWait(g.inFlight[n-1].since.Add(overdueAfter+2*g.pace.Slowest())):
			return -1, wait
		case slices.ContainsFunc(g.inFlight, func(o *Ticket) bool { return o.group == t.group }):
		case best < 0 || g.hasWaitedLonger(t.group, g.waiting[best].group):
			best = i
		}
	}
	return best, wait
}

func (g *Gate) hasWaitedLonger(a, b fsm.GroupID) bool {
	if a.Tenant != b.Tenant {
		a.Name, b.Name = "", ""
	}
	return g.turns[a] < g.turns[b]
}

// NoteAnswer lets the pace learn from a response, and begins the pause that it asks for, for the request's tenant.
func (g *Gate) NoteAnswer(t *Ticket, a client.Answer) {
	if a.Outcome == client.Delivered {
		g.pace.noteDelivered(t.departure, a)
		return
	}
	g.pace.noteFailure(t.departure, a)
	if a.RetryAfter > 0 && a.Outcome != client.Refused {
		g.change(func() { g.pauseOf(t.group.Tenant).extend(a.RetryAfter) })
	}
}

func (g *Gate) pauseOf(tenant string) *pause {
	if g.tenants[tenant] == nil {
		g.tenants[tenant] = &pause{}
	}
	return g.tenants[tenant]
}

func (p *pause) extend(d time.Duration) {
	if until := time.Now().Add(d); until.After(p.until) {
		p.until = until
	}
}

// BackOff begins a pause after a failure, for one tenant or for all. It returns the number of failures in a row.
func (g *Gate) BackOff(tenant string, isTenants bool) (inRow int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := &g.all
	if isTenants {
		p = g.pauseOf(tenant)
	}
	if !time.Now().Before(p.until) {
		p.failures++
		p.extend(g.pace.limits.Backoff(p.failures))
	}
	return p.failures
}

// NoteAccepted ends a series of failures.
func (g *Gate) NoteAccepted(tenant string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all.failures = 0
	if p := g.tenants[tenant]; p != nil && !p.until.After(time.Now()) {
		delete(g.tenants, tenant)
	} else if p != nil {
		p.failures = 0
	}
}

// EndPauses lets requests go at once, whatever the destination has asked for.
func (g *Gate) EndPauses() {
	g.change(func() {
		g.all.until = time.Time{}
		clear(g.tenants)
	})
}

// EndPauseOf ends the pause of one tenant.
func (g *Gate) EndPauseOf(tenant string) { g.change(func() { delete(g.tenants, tenant) }) }

// PauseOf returns what is left of a tenant's own pause.
func (g *Gate) PauseOf(tenant string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.tenants[tenant]; p != nil {
		return max(time.Until(p.until), 0)
	}
	return 0
}

// HasGroupInDoubt says whether a request waits or is in flight whose group has had none accepted since the last failure.
func (g *Gate) HasGroupInDoubt() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	isInDoubt := func(t *Ticket) bool { return g.health.isInDoubt(t.group) }
	return slices.ContainsFunc(g.inFlight, isInDoubt) || slices.ContainsFunc(g.waiting, isInDoubt)
}

// TakePeak returns the most requests that were in flight since the last call.
func (g *Gate) TakePeak() (peak int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	peak, g.peak = g.peak, len(g.inFlight)
	return peak
}

// Backoff returns the pause after so many failures in a row. It doubles from MinBackoff to MaxBackoff, and is shortened
// at random by at most a tenth, so that several nodes or destinations do not retry at the same moment.
func (l Limits) Backoff(failures int) time.Duration {
	d := l.MinBackoff
	for ; failures > 1 && d < l.MaxBackoff; failures-- {
		d *= 2
	}
	d = min(d, l.MaxBackoff)
	return d - time.Duration(rand.Int64N(int64(d)/10+1))
}

// Sleep waits for d unless ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
