package plan

import (
	"context"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm"
)

// Share limits the total cost of a destination's isolated lanes. Each lane reads the log separately and keeps planned
// requests in memory, which is affordable for up to fsm.TenantsMax lanes. With more lanes, only one reads at a time,
// each plans only its share of the bytes, none regroups, and a failing lane plans no further ahead.
//
// The lanes that are not isolated have no Share: the pointer is nil.
type Share struct {
	lanes   atomic.Int64
	reading chan struct{} // has a value while a lane reads
}

// NewShare returns the share of a destination without isolated lanes.
func NewShare() *Share { return &Share{reading: make(chan struct{}, 1)} }

// SetLanes sets the number of isolated lanes.
func (s *Share) SetLanes(n int) { s.lanes.Store(int64(n)) }

// isOversubscribed reports whether there are more than fsm.TenantsMax lanes, so that they have to share.
func (s *Share) isOversubscribed() bool { return s != nil && s.lanes.Load() > fsm.TenantsMax }

// partOf scales an isolated lane's limit in bytes down, so that all isolated lanes together use no more than
// fsm.TenantsMax lanes would. With no more lanes than that, or with a nil Share, the limit is unchanged.
func (s *Share) partOf(bytes int) int {
	if s == nil {
		return bytes
	}
	return bytes * fsm.TenantsMax / int(max(s.lanes.Load(), fsm.TenantsMax))
}

// awaitTurn waits until the lane may read the log. The caller must call done, unless there is an error. With more than
// fsm.TenantsMax isolated lanes only one reads at a time, and done lets the next one read. Otherwise nothing waits.
func (s *Share) awaitTurn(ctx context.Context) (done func(), err error) {
	if !s.isOversubscribed() {
		return func() {}, nil
	}
	select {
	case s.reading <- struct{}{}:
		return func() { <-s.reading }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
