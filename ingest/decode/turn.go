package decode

import (
	"context"
	"time"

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
)

// DecodeInTurn is Decode for a request that has just arrived. The turn ends with Release.
func (r *Request) DecodeInTurn(ctx context.Context) error {
	if r.Scan != nil {
		return nil
	}
	size, _ := wire.DecodedLen(r.Body) // Decode reports the error
	turns, weight := r.Budget.turns, int64(min(size, turnWeightMax))
	if !turns.TryAcquire(weight) && turns.Acquire(ctx, weight) != nil {
		return ErrOverloaded
	}
	expiry := time.AfterFunc(turnLength, func() { turns.Release(weight) })
	endTurn := func() {
		if expiry.Stop() {
			turns.Release(weight)
		}
	}
	if err := r.Decode(); err != nil {
		endTurn()
		return err
	}
	r.Scan.endTurn = endTurn
	return nil
}
