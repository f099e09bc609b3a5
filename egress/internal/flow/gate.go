// Package flow decides when a request may be sent, and how large it may be. It learns that from the responses.
//
// A destination has one Gate, Pace, Evidence and Drops. Each of its lanes has a Queue at the gate, and a Health.
package flow

import (
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// overdueAfter is how much longer than usual a request may take until it counts as hanging.
const overdueAfter = time.Second

// Gate shares a destination among its lanes. The live samples have all the room that the pace allows. The other lanes
// take turns at what is left, and always have one request between them. A request that hangs takes no room from
// another lane.
type Gate struct {
	pace *Pace

	mu       sync.Mutex // also guards the queues
	busy     []*Queue   // those with a waiting request
	inFlight []*Ticket  // of all lanes, sorted by since
	bytes    int        // of these
	peak     int        // most requests in flight since TakePeak
	turn     uint64
	turns    map[fsm.GroupID]uint64 // the last turn of each group; without a name, of each tenant
	timer    *time.Timer            // lets requests in when the next wait ends
}

// NewGate returns the gate of a destination.
func NewGate(p *Pace) *Gate { return &Gate{pace: p, turns: map[fsm.GroupID]uint64{}} }

// TakePeak returns the most requests that were in flight since the last call.
func (g *Gate) TakePeak() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	peak := g.peak
	g.peak = len(g.inFlight)
	return peak
}

// look is one look at the waiting requests. It collects the earliest time at which another look may find more.
type look struct {
	now     time.Time
	room    int           // bytes that may be in flight
	overdue time.Duration // after this time a request hangs
	again   time.Duration // zero: only a change of the gate can let more in
}

// awaits says whether a time has still to come, and if so asks for another look then.
func (l *look) awaits(at time.Time) bool {
	left := at.Sub(l.now)
	if left <= 0 {
		return false
	}
	if l.again == 0 || left < l.again {
		l.again = left
	}
	return true
}

// fits says whether a request has room beside some bytes in flight. One that was planned for more room counts as an
// ordinary one, or it would go alone.
func (l *look) fits(t *Ticket, bytes int) bool {
	return bytes+min(t.size.Stored, l.room/flightParts) <= l.room
}

// change runs do under the lock, and then lets in as many waiting requests as may be sent.
func (g *Gate) change(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
	if g.timer != nil {
		g.timer.Stop()
	}
	l := &look{now: time.Now(), room: g.pace.BytesInFlight(), overdue: overdueAfter + 2*g.pace.Slowest()}
	for t := g.choose(l); t != nil; t = g.choose(l) {
		g.admit(t)
	}
	if l.again > 0 {
		g.timer = time.AfterFunc(l.again, func() { g.change(func() {}) })
	}
}

// choose returns the next request to be sent, or nil.
func (g *Gate) choose(l *look) (best *Ticket) {
	g.busy = slices.DeleteFunc(g.busy, func(q *Queue) bool { return len(q.waiting) == 0 })
	for _, q := range g.busy {
		t := q.choose(l)
		switch {
		case t == nil:
		case q.isLive:
			return t
		case best == nil || q.lastTurn < best.queue.lastTurn:
			best = t
		}
	}
	if best == nil || !g.hasRoomLeftFor(best, l) {
		return nil
	}
	return best
}

// hasRoomLeftFor says whether a request without live samples may go.
func (g *Gate) hasRoomLeftFor(next *Ticket, l *look) bool {
	requests, bytes := 0, 0
	isOnlyLive := true
	for _, t := range g.inFlight {
		isHanging := !l.awaits(t.since.Add(l.overdue))
		if isHanging {
			continue
		}
		requests++
		bytes += t.size.Stored
		isOnlyLive = isOnlyLive && t.queue.isLive
	}
	if isOnlyLive { // otherwise live samples that fill the link would stop the other lanes for good
		return true
	}
	return requests < g.pace.limits.Shards && l.fits(next, bytes)
}

func (g *Gate) admit(t *Ticket) {
	q := t.queue
	q.waiting = without(q.waiting, t)
	q.inFlight = append(q.inFlight, t)
	q.bytes += t.size.Stored
	g.inFlight = append(g.inFlight, t)
	g.bytes += t.size.Stored
	g.peak = max(g.peak, len(g.inFlight))

	if len(g.turns) > 2*fsm.GroupsMax {
		clear(g.turns)
	}
	g.turn++
	q.lastTurn = g.turn
	g.turns[t.group] = g.turn
	g.turns[fsm.GroupID{Tenant: t.group.Tenant}] = g.turn

	t.since = time.Now()
	t.departure = g.pace.depart(t.group.Tenant, t.size, g.bytes)
	close(t.admitted)
}

// release forgets a request, whether it was admitted or not.
func (g *Gate) release(t *Ticket) {
	q := t.queue
	if !slices.Contains(q.inFlight, t) {
		q.waiting = without(q.waiting, t)
		return
	}
	q.inFlight = without(q.inFlight, t)
	q.bytes -= t.size.Stored
	g.inFlight = without(g.inFlight, t)
	g.bytes -= t.size.Stored
}

// hasWaitedLonger compares the last turns of two groups, or of their tenants if these differ.
func (g *Gate) hasWaitedLonger(a, b fsm.GroupID) bool {
	if a.Tenant != b.Tenant {
		a.Name = ""
		b.Name = ""
	}
	return g.turns[a] < g.turns[b]
}

func without(list []*Ticket, t *Ticket) []*Ticket {
	if i := slices.Index(list, t); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}
