package flow

import (
	"context"
	"time"

	"github.com/highlander-io/highlander/egress/random"
)

// Limits are what the operator has set for a destination.
type Limits struct {
	Samples, Shards        int
	Bytes                  int64 // of one request, decoded
	HasBandwidth           bool  // the bytes per second are limited
	HasDeadline            bool  // samples wait for a deadline, so that they compress better
	IsNewestFirst          bool  // live samples must not wait behind a backlog that is on its way
	IsCompact              bool  // the compact encoding is used if the destination supports it
	IsZstd                 bool  // zstd is used on any link if the destination supports it
	IsSnappy               bool  // zstd is never used
	Timeout                time.Duration
	MinBackoff, MaxBackoff time.Duration
	Jitter                 *random.Source
}

// Backoff returns the pause after the given number of consecutive failures. It doubles from MinBackoff to MaxBackoff,
// and is shortened at random by at most a tenth, so that several nodes or destinations do not retry at the same moment.
func (l Limits) Backoff(failures int) time.Duration {
	d := l.MinBackoff
	for ; failures > 1 && d < l.MaxBackoff; failures-- {
		d *= 2
	}
	d = min(d, l.MaxBackoff)
	return d - time.Duration(l.Jitter.Int64N(int64(d)/10+1))
}

// Sleep waits for d. It returns early, with the cause, if ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
