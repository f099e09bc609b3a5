package plan

import (
	"context"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm"
)

// Share bounds what the isolated lanes of a destination cost together. Each reads the log for itself, and keeps
// planned requests in memory, which is affordable for fsm.TenantsMax of them. If there are more, they share: one reads
// at a time, each plans its part of the bytes, none regroups, and one that fails plans no further.
//
// The lanes that are not isolated have no Share: the pointer is nil.
type Share struct {
	lanes   atomic.Int64
	reading chan struct{} // has a value while a lane reads
}

// NewShare returns the share of a destination without isolated lanes.
func NewShare() *Share { return &Share{reading: make(chan struct{}, 1)} }

// SetLanes says how many isolated lanes there are.
func (s *Share) SetLanes(n int) { s.lanes.Store(int64(n)) }

// isShort says whether there are more lanes than can be afforded.
func (s *Share) isShort() bool { return s != nil && s.lanes.Load() > fsm.TenantsMax }

// partOf returns how much one lane gets of the bytes that it would have alone.
func (s *Share) partOf(bytes int) int {
	if s == nil {
		return bytes
	}
	return bytes * fsm.TenantsMax / int(max(s.lanes.Load(), fsm.TenantsMax))
}

// awaitTurn waits until the lane may read the log. The caller must call done, unless there is an error.
func (s *Share) awaitTurn(ctx context.Context) (done func(), err error) {
	if !s.isShort() {
		return func() {}, nil
	}
	select {
	case s.reading <- struct{}{}:
		return func() { <-s.reading }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
