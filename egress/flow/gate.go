// Package flow decides when a request may be sent, and how large it may be. It learns that from the responses.
//
// A destination has one Gate, Pace, Evidence and Drops. Each of its lanes has a Queue at the gate, and a Health.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - ticket: a request that waits at the Gate, or is in flight.
//   - hanging: in flight for much longer than recent requests took; see overdueAfter.
//   - turn: a counter of admitted requests, by which lanes, tenants and groups that have waited longest go first.
//   - burst: the number of samples that a tenant may send in one request, as learned from 429 responses.
//   - stored and decoded size: the bytes of a request's Snappy body, and of that body after decompression.
//   - pace: what a destination's responses have shown about its speed, and the limits on size that follow from that.
//   - load, room: the load is the bytes and samples of some requests; the room is the load that may be in flight.
//   - pause: the time after a failure or a Retry-After during which a lane, or one tenant in it, sends nothing.
//   - cut: an attempt whose connection broke or fell silent after the request had begun.
package flow

import (
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// overdueAfter is how much longer than usual a request may take until it counts as hanging.
	overdueAfter = time.Second
	// yieldMax is how long an overtaken part or the lane of late batches yields the link to delayed live samples before
	// it sends one request.
	yieldMax = 10 * time.Second
)

// Gate shares a destination among its lanes. Live samples may use all the capacity that the Pace allows. The other
// lanes take turns using the rest, and together may always have one request in flight. A hanging request does not count
// against other lanes. With newest_first, overtaken parts and the lane of late batches send only an occasional request
// while live samples are delayed.
type Gate struct {
	pace *Pace

	mu       sync.Mutex // also guards the queues
	busy     []*Queue   // the queues with a waiting request
	inFlight []*Ticket  // of all lanes, sorted by since
	load     load       // the total of inFlight
	peak     int        // most requests in flight since TakePeak
	turn     uint64
	turns    map[fsm.GroupID]uint64 // the last turn of each group, and of each tenant under an ID without a name
	timer    *time.Timer            // lets requests in when the next wait ends

	isLiveLate bool
	liveSeen   time.Time // when a live request last began or ended
}

// load is the total size of some requests.
type load struct{ bytes, samples int }

// add adds a request, or with the sign -1 takes it out.
func (l *load) add(t *Ticket, sign int) {
	l.bytes += sign * t.size.Stored
	l.samples += sign * int(t.size.Samples)
}

// NewGate returns the gate of a destination.
func NewGate(p *Pace) *Gate { return &Gate{pace: p, turns: map[fsm.GroupID]uint64{}} }

// SetLiveLate sets whether the live samples are delayed although the destination accepts them. While they are,
// overtaken parts and the lane of late batches leave the link to them. It is called only with newest_first.
func (g *Gate) SetLiveLate(isLate bool) { g.change(func() { g.isLiveLate = isLate }) }

// TakePeak returns the most requests that were in flight since the last call.
func (g *Gate) TakePeak() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	peak := g.peak
	g.peak = len(g.inFlight)
	return peak
}

// admissionPass is one pass over the waiting requests. It also collects how soon another pass could admit more of them.
type admissionPass struct {
	now     time.Time
	room    load          // what may be in flight
	overdue time.Duration // after this time a request hangs
	again   time.Duration // zero: only a change of the gate can let more in
}

// isPending reports whether at is in the future. If so, it makes sure that the gate looks at the waiting requests again
// by that time, because one of them may be waiting for it.
func (l *admissionPass) isPending(at time.Time) bool {
	left := at.Sub(l.now)
	if left <= 0 {
		return false
	}
	if l.again == 0 || left < l.again {
		l.again = left
	}
	return true
}

// fits reports whether request t fits into the room, in addition to the load beside that is already in flight. t counts
// with at most the normal size of a request, which is the room divided by flightParts. Otherwise a large request that
// was planned when there was more room would have to be sent alone.
func (l *admissionPass) fits(t *Ticket, beside load) bool {
	hasBytes := beside.bytes+min(t.size.Stored, l.room.bytes/flightParts) <= l.room.bytes
	hasSamples := beside.samples+min(int(t.size.Samples), l.room.samples/flightParts) <= l.room.samples
	return hasBytes && hasSamples
}

// change runs do under the lock, and then lets in as many waiting requests as may be sent.
func (g *Gate) change(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
	if g.timer != nil {
		g.timer.Stop()
	}
	l := &admissionPass{now: time.Now(), room: g.pace.room(), overdue: overdueAfter + 2*g.pace.Slowest()}
	for t := g.choose(l); t != nil; t = g.choose(l) {
		g.admit(t)
	}
	if l.again > 0 {
		g.timer = time.AfterFunc(l.again, func() { g.change(func() {}) })
	}
}

// choose returns the next request to be sent, or nil. A live request goes first. Otherwise it takes the lane whose last
// turn was longest ago, provided that there is room left.
func (g *Gate) choose(l *admissionPass) (best *Ticket) {
	g.busy = slices.DeleteFunc(g.busy, func(q *Queue) bool { return len(q.waiting) == 0 })
	for _, q := range g.busy {
		t := q.choose(l)
		switch {
		case t == nil:
		case q.isLive:
			return t
		case g.mustYield(q, l):
		case best == nil || q.lastTurn < best.queue.lastTurn:
			best = t
		}
	}
	if best == nil || !g.hasRoomLeftFor(best, l) {
		return nil
	}
	return best
}

// mustYield reports whether a lane must leave the link to the live samples. Connections share a link equally, and live
// requests are sent one at a time, so even one other request would take half of the bandwidth from them. Only overtaken
// parts and late batches yield, and only while live samples are delayed (isLiveLate). They still send one request every
// yieldMax.
func (g *Gate) mustYield(q *Queue, l *admissionPass) bool {
	mayYield := q.isOvertaken || q.isLate
	if !mayYield || !g.isLiveLate {
		return false
	}
	if !l.isPending(g.liveSeen.Add(l.overdue)) { // the live samples hang, or wait for this lane
		return false
	}
	return len(q.inFlight) > 0 || l.isPending(q.lastEnd.Add(yieldMax))
}

// hasRoomLeftFor reports whether a request of a lane other than the live one may be sent now. It may if it fits beside
// the requests in flight, not counting those that hang, or if all of these are live.
func (g *Gate) hasRoomLeftFor(next *Ticket, l *admissionPass) bool {
	var others load
	requests := 0
	isOnlyLive := true
	for _, t := range g.inFlight {
		isHanging := !l.isPending(t.since.Add(l.overdue))
		if isHanging {
			continue
		}
		requests++
		others.add(t, 1)
		isOnlyLive = isOnlyLive && t.queue.isLive
	}
	if isOnlyLive { // otherwise live samples that fill the link would starve the other lanes
		return true
	}
	return requests < g.pace.limits.Shards && l.fits(next, others)
}

// admit moves a waiting request into flight, and wakes its sender. It records the turn for the request's lane, group
// and tenant, so that others go first next time. The caller holds the lock.
func (g *Gate) admit(t *Ticket) {
	q := t.queue
	q.waiting = without(q.waiting, t)
	q.inFlight = append(q.inFlight, t)
	q.load.add(t, 1)
	g.inFlight = append(g.inFlight, t)
	g.load.add(t, 1)
	g.peak = max(g.peak, len(g.inFlight))

	if len(g.turns) > 2*fsm.GroupsMax {
		clear(g.turns)
	}
	g.turn++
	q.lastTurn = g.turn
	g.turns[t.group] = g.turn
	g.turns[fsm.GroupID{Tenant: t.group.Tenant}] = g.turn

	t.since = time.Now()
	if q.isLive {
		g.liveSeen = t.since
	}
	t.departure = g.pace.depart(t.group.Tenant, t.size, g.load)
	close(t.admitted)
}

// release removes a request from the gate, whether it is in flight or still waiting. For a request in flight it frees
// the room, and records when it ended, which mustYield uses. The caller holds the lock.
func (g *Gate) release(t *Ticket) {
	q := t.queue
	if !slices.Contains(q.inFlight, t) {
		q.waiting = without(q.waiting, t)
		return
	}
	q.inFlight = without(q.inFlight, t)
	q.load.add(t, -1)
	g.inFlight = without(g.inFlight, t)
	g.load.add(t, -1)
	q.lastEnd = time.Now()
	if q.isLive {
		g.liveSeen = q.lastEnd
	}
}

// hasWaitedLonger reports whether group a's last turn was before group b's. For groups of different tenants, it
// compares the turns of the tenants.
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
