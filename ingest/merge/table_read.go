package merge

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The table reads all buffered requests while it holds few samples. Once it holds more than heldAhead, it reads only up
// to readAhead beyond the current source's clock.
const (
	heldAhead = 128 << 10
	readAhead = 2 * time.Second
)

// liveReadBytesMax bounds the buffered bytes that the table reads before one live request. If the limit is reached, the
// request is written with its holes.
const liveReadBytesMax = 64 << 20

// readPosition says how far the table has read the buffered requests of a standby.
type readPosition struct {
	arrived int64 // arrival time of the last request that was read, Unix microseconds
	newest  int64 // its newest sample time
}

// unreadRequest is a buffered request on its way into the table.
type unreadRequest struct {
	source string
	item   *standby.Item
	rq     *decode.Request // nil until it is decoded, and if it cannot be read
	body   fill.Body
}

// standbysOf returns the names of the group's sources that have buffered requests, without spare paths. The caller must
// not modify the list.
func (f *tables) standbysOf(g *groupTable) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return g.standbys
}

// findUnread returns the oldest buffered request of any standby that the table has not read. Its item is nil if there
// is none. While the table holds many samples, it passes over a standby that has already been read beyond the sample
// time upTo. The caller holds g.lock.
func (f *tables) findUnread(g *groupTable, upTo int64) (next unreadRequest) {
	for _, name := range f.standbysOf(g) {
		at := g.read[name]
		// While the current source lags, the standby's newer requests stay on disk, and take no memory in the table.
		isFarEnough := g.table.Held() > heldAhead && at.newest > upTo+readAhead.Milliseconds()
		if fsm.ServerOf(name) == fsm.ServerOf(g.current) || isFarEnough {
			continue
		}
		it := f.deps.Standbys.After(standby.Source{Group: g.id, Name: name}, at.arrived)
		if it != nil && (next.item == nil || it.Arrived < next.item.Arrived) {
			next.item = it
			next.source = name
		}
	}
	return next
}

// load gets the decoded body of the buffered request next, for the table to read. It takes the scan from the goroutine
// that is buffering the request if it can, and otherwise decodes the request. It needs no lock. It returns false if
// there is no request, or no memory for it now. For an unreadable request it returns true and leaves next.rq nil, so
// that hold moves past the request.
func (f *tables) load(g *groupTable, next *unreadRequest) bool {
	if next.item == nil {
		return false
	}
	if rq := f.scans.take(next.item.ID); rq != nil {
		next.rq = rq
		next.body = f.bodyOf(rq)
		return true
	}
	source := standby.Source{Group: g.id, Name: next.source}
	rq, err := decode.Buffered(f.deps.Standbys, source, next.item, f.deps.Options().Decode)
	if err == nil { // an unreadable request has no fills; a backfill would report it
		next.rq = rq
		next.body = f.bodyOf(rq)
		f.deps.Tracker.NoteBuffered(g.id, next.source, rq.Scan.Counts.Samples(), next.item.Size(), f.ageOf(next.item))
	}
	return !errors.Is(err, decode.ErrOverloaded)
}

// ageOf returns how long ago a buffered request arrived.
func (f *tables) ageOf(it *standby.Item) time.Duration { return f.ageAt(it.Arrived) }

// release frees the decoded body of a buffered request, if it has one.
func (r *unreadRequest) release() {
	if r.rq != nil {
		r.rq.Release()
	}
}

// hold passes a loaded request to the table, which holds the samples that may become fills, and to the writer of late
// batches. It then advances the standby's read position. If the table has read another path of the same server before,
// it starts over, so that no sample is held twice. The caller holds g.lock.
func (f *tables) hold(g *groupTable, next *unreadRequest) {
	for name := range g.read {
		if isOtherPath(name, next.source) { // this one has the same samples, in other requests
			g.forgetHeld()
			break
		}
	}
	at := readPosition{arrived: next.item.Arrived}
	if next.rq != nil {
		hasLate := g.table.Hold(next.body, next.source, next.item, f.ageOf(next.item))
		f.late.Show(next.rq.Source, next.item, next.body, hasLate)
		if newest, isBelieved := next.body.Reached(); isBelieved {
			at.newest = newest
		}
	}
	if g.read == nil {
		g.read = make(map[string]readPosition)
	}
	g.read[next.source] = at
	if g.table.NeedsRereading() {
		g.forgetHeld()
	}
}

// readUpTo passes to the table the buffered requests that a live request with samples up to upTo may need. The caller
// holds g.lock. It reads a little beyond upTo, because a standby's shards do not send in time order, and it stops after
// liveReadBytesMax.
func (f *tables) readUpTo(g *groupTable, upTo int64) {
	for read := 0; read < liveReadBytesMax; {
		next := f.findUnread(g, upTo+g.table.ShardSpread().Milliseconds())
		if !f.load(g, &next) {
			return
		}
		f.hold(g, &next)
		next.release()
		read += next.item.Size() + 1
	}
}

// The response to a standby waits at most scannedWait for the table. scannedAfterMax limits how many earlier requests
// are decoded in the meantime.
const scannedWait, scannedAfterMax = 100 * time.Millisecond, 8

// readScanned lets the table read the request with this id, which has just been buffered, while its decoded body is
// still in f.scans. That saves decoding it a second time. The table reads in order of arrival, so up to about
// scannedAfterMax earlier requests are decoded and read first. If the table is busy or further behind, the request is
// left to the upkeep.
func (f *tables) readScanned(ctx context.Context, g *groupTable, id fsm.RequestID) {
	ctx, cancel := context.WithTimeout(ctx, scannedWait)
	defer cancel()
	if o, err := f.tryTable(ctx, g); o != nil || err != nil {
		return
	}
	defer g.release()
	for decoded := 0; decoded <= scannedAfterMax && !g.isClosed && f.scans.has(id); {
		clock, _ := g.table.Clock()
		next := f.findUnread(g, clock)
		if next.item != nil && !f.scans.has(next.item.ID) {
			decoded++
		}
		if !f.load(g, &next) {
			return
		}
		f.hold(g, &next)
		next.release()
	}
}

// readStandbys passes the buffered requests to the table in the background. It decodes each one while the group is not
// locked, so that live requests wait only for the table itself.
func (u *upkeep) readStandbys(ctx context.Context) {
	var next unreadRequest
	for n := 0; n < stepsMax && ctx.Err() == nil; n++ {
		if err := u.acquireTable(ctx, u.g); err != nil {
			break
		}
		// In the meantime, a live request may have read this request, or the table may have been reset.
		if next.item != nil && u.findUnreadNow().item == next.item {
			u.hold(u.g, &next)
		}
		next.release()
		next = u.findUnreadNow()
		u.g.unlock()
		if !u.load(u.g, &next) {
			break
		}
	}
	next.release()
}

// findUnreadNow returns the next buffered request that the table should read, given the current source's newest sample
// time. Its item is nil if there is none, or if the group gets no fills. Once a new leader has collected the other
// nodes' buffered requests, it makes the table read the buffer again from the start. The caller holds the group's lock.
func (u *upkeep) findUnreadNow() unreadRequest {
	if !u.wasReady && isClosed(u.deps.Ready) { // other nodes may have added older requests
		u.wasReady = true
		u.g.forgetHeld()
	}
	if !u.isFilling(u.g.id) {
		return unreadRequest{}
	}
	clock, _ := u.g.table.Clock()
	return u.findUnread(u.g, clock)
}

// offeredScans has the decoded bodies of the standbys' requests that are being buffered. The table reads requests in
// the order of the buffer, so with several shards a request is often reached first by another request's goroutine. That
// goroutine takes the decoded body from here, and need not read and decode it again.
type offeredScans struct {
	mu   sync.Mutex
	byID map[fsm.RequestID]*decode.Request
}

// offer moves the decoded body out of a standby's request into o, where the goroutine that passes the request to the
// table can take it instead of decoding it again. withdraw moves it back, unless it was taken in the meantime.
func (o *offeredScans) offer(rq *decode.Request) (withdraw func()) {
	id := rq.ID()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byID[id] != nil { // the source is sending the same request twice
		return func() {}
	}
	if o.byID == nil {
		o.byID = make(map[fsm.RequestID]*decode.Request)
	}
	offered := &decode.Request{Options: rq.Options, Source: rq.Source, Protocol: rq.Protocol, Scan: rq.Scan}
	o.byID[id] = offered
	rq.Scan = nil
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.byID[id] == offered {
			delete(o.byID, id)
			rq.Scan = offered.Scan
		}
	}
}

// take returns a decoded request, which the caller releases, or nil if it is not on offer.
func (o *offeredScans) take(id fsm.RequestID) *decode.Request {
	o.mu.Lock()
	defer o.mu.Unlock()
	rq := o.byID[id]
	delete(o.byID, id)
	return rq
}

// has reports whether the decoded body of a standby's request is still waiting here for the table to take it.
func (o *offeredScans) has(id fsm.RequestID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.byID[id] != nil
}
