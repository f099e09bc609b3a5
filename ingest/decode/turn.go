package decode

import (
	"context"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/semaphore"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// In a burst, hundreds of requests would be decoded before the first one is committed. A compressed body takes a tenth
// of the memory, so new requests wait for their turn in that form.
const (
	// turnBytesMax limits the decoded size of the requests that have a turn: about forty full ones.
	turnBytesMax = 24 << 20
	// turnWeightMax is the most that one request counts for, so that a few large ones cannot stop all others.
	turnWeightMax = turnBytesMax / 16
	// turnLength ends the turn of a request that waits for a slow disk or another source, whose own requests need turns.
	turnLength = 500 * time.Millisecond
	// extendedTurnLength replaces turnLength on a busy node. See turns.mayExtend.
	extendedTurnLength = 2 * time.Second
)

// DecodeInTurn is Decode for a request that has just arrived. The turn ends with Release.
func (r *Request) DecodeInTurn(ctx context.Context) error {
	if r.Scan != nil {
		return nil
	}
	size, _ := wire.DecodedLen(r.Body) // Decode reports the error
	turns, weight := r.Budget.turns, int64(min(size, turnWeightMax))
	if !turns.room.TryAcquire(weight) && turns.room.Acquire(ctx, weight) != nil {
		return ErrOverloaded
	}
	defer func() {
		if r.Scan == nil || r.Scan.turn == nil { // after an error or a panic
			turns.room.Release(weight)
		}
	}()
	if err := r.Decode(); err != nil {
		return err
	}
	r.Scan.turn = turns.begin(r.sender(), weight)
	return nil
}

// sender identifies the server that has sent a request.
type sender struct {
	byURL    standby.Source
	byLabels uint64 // a hash, because the labels are part of the decoded body
}

// sender returns who has sent a decoded request.
func (r *Request) sender() sender {
	s := sender{byURL: r.Source}
	if ids := r.Scan.Identities; len(ids) > 0 {
		s.byLabels = xxh3.HashStringSeed(ids[0].Source, xxh3.HashString(ids[0].Group))
	}
	return s
}

// turns has the turns of all requests.
type turns struct {
	room *semaphore.Weighted

	mu        sync.Mutex      // also guards each turn
	lastEnded time.Time       // when a request last ended a turn that had not expired
	extended  map[sender]bool // who has an extended turn
}

type turn struct {
	sender             sender
	weight             int64
	expiry             *time.Timer
	isExtended, isOver bool
}

func newTurns() *turns {
	return &turns{room: semaphore.NewWeighted(turnBytesMax), extended: map[sender]bool{}}
}

// begin starts the time of a turn, whose weight the caller has acquired.
func (ts *turns) begin(from sender, weight int64) *turn {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := &turn{sender: from, weight: weight}
	t.expiry = time.AfterFunc(turnLength, func() { ts.extendOrExpire(t) })
	return t
}

// end is called when a request no longer needs its turn, which may have expired.
func (ts *turns) end(t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if !t.isOver {
		ts.lastEnded = time.Now()
		ts.release(t)
	}
}

func (ts *turns) extendOrExpire(t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	switch {
	case t.isOver:
	case ts.mayExtend(t.sender):
		t.isExtended = true
		ts.extended[t.sender] = true
		t.expiry.Reset(extendedTurnLength - turnLength)
	default:
		ts.release(t)
	}
}

// mayExtend reports whether a turn that has used its time gets more. While other turns end, the node is merely busy,
// and decoding more requests would only take memory. A sender gets one extension at a time, because its shards may be
// waiting for each other, and would then keep all other senders out. So no turn is extended twice either.
func (ts *turns) mayExtend(from sender) bool {
	return !ts.extended[from] && time.Since(ts.lastEnded) < extendedTurnLength
}

func (ts *turns) release(t *turn) {
	t.isOver = true
	t.expiry.Stop()
	if t.isExtended {
		delete(ts.extended, t.sender)
	}
	ts.room.Release(t.weight)
}
