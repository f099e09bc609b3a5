package ingest

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/route"
)

const (
	// holdMax is how long a follower holds requests while the leader changes. A clean stop takes under a second. A
	// sender with a timeout of five seconds still has three left for the new leader.
	holdMax = 2 * time.Second
	// holdPause is the time between two attempts to reach a leader.
	holdPause = 100 * time.Millisecond
)

// leaderChange tracks the period in which a follower finds no leader that accepts its requests.
type leaderChange struct {
	deadline atomic.Pointer[time.Time] // nil while there is such a leader
}

// end records that a leader has accepted a request. The next leader change may then hold requests for the full holdMax
// again.
func (c *leaderChange) end() { c.deadline.Store(nil) }

// hold pauses a request that found no leader, and reports whether it should try again. It returns false once the
// request or the leader change is older than holdMax: this node may be partitioned, and the sender should try another
// node.
func (c *leaderChange) hold(ctx context.Context, arrived time.Time) bool {
	c.deadline.CompareAndSwap(nil, new(time.Now().Add(holdMax)))
	left := holdMax - time.Since(arrived)
	if deadline := c.deadline.Load(); deadline != nil {
		left = min(left, time.Until(*deadline))
	}
	if left <= 0 {
		return false
	}
	select {
	case <-time.After(min(holdPause, left)):
		return true
	case <-ctx.Done():
		return false
	}
}

// notLeadingTexts identify the 503 of a node that is not the leader. From a node of 1.11.0, only the text distinguishes
// it from the 503 for a full disk.
var notLeadingTexts = []string{"shutting down", commit.ErrNoLeader.Error(), "is not the leader", "leadership lost"}

// isFromNonLeader reports whether the answer to a forwarded request is a 503 from a node that does not lead, or is
// stopping. Unlike other 503s, it is worth holding the request for the next leader.
func isFromNonLeader(a route.Answer) bool {
	isInReason := func(text string) bool { return strings.Contains(a.Reason, text) }
	return a.Outcome == route.Unavailable && slices.ContainsFunc(notLeadingTexts, isInReason)
}
