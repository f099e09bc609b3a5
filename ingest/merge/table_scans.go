package merge

import (
	"sync"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
)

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
