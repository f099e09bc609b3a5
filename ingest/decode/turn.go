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
	// longTurnLength slows the decoding of a burst from many senders, which a busy node could only keep in memory. A
	// sender has one such turn at a time, because its shards may all be waiting, and would keep other senders out.
	longTurnLength = 2 * turnLength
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
		if r.Scan == nil || r.Scan.endTurn == nil { // after an error or a panic
			turns.room.Release(weight)
		}
	}()
	if err := r.Decode(); err != nil {
		return err
	}
	r.Scan.endTurn = turns.begin(r.sender(), weight)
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

	mu      sync.Mutex
	hasLong map[sender]bool // who has a turn of longTurnLength
}

func newTurns() *turns {
	return &turns{room: semaphore.NewWeighted(turnBytesMax), hasLong: map[sender]bool{}}
}

// begin starts the time of a turn, whose weight the caller has acquired. end may be called after the turn has expired.
func (ts *turns) begin(from sender, weight int64) (end func()) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	length, isLong := turnLength, !ts.hasLong[from]
	if isLong {
		length, ts.hasLong[from] = longTurnLength, true
	}
	release := func() {
		if isLong {
			ts.mu.Lock()
			defer ts.mu.Unlock()
			delete(ts.hasLong, from)
		}
		ts.room.Release(weight)
	}
	expiry := time.AfterFunc(length, release)
	return func() {
		if expiry.Stop() {
			release()
		}
	}
}
