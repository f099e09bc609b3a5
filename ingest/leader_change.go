package ingest

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/route"
)

const (
	// holdMax is how long a follower holds requests while the leader changes. A clean stop takes under a second. A sender
	// that gives a request five seconds still has three for the new leader.
	holdMax = 2 * time.Second
	// holdPause is the time between two attempts to reach a leader.
	holdPause = 100 * time.Millisecond
)

// leaderChange is the time in which a follower's requests find no leader that takes them.
type leaderChange struct {
	deadline atomic.Pointer[time.Time] // nil while there is such a leader
}

// end records that a leader has taken a request.
func (c *leaderChange) end() { c.deadline.Store(nil) }

// hold waits until a request that has found no leader may look again. It returns false if the request or the change is
// older than holdMax: this node may be cut off, and the sender should try another.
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

// notLeadingTexts are in the 503 of a node that leads no longer, or not yet. Earlier releases send nothing else that tells
// it from the 503 of a full disk.
var notLeadingTexts = []string{"shutting down", commit.ErrNoLeader.Error(), "is not the leader", "leadership lost"}

func isFromNonLeader(a route.Answer) bool {
	isInReason := func(text string) bool { return strings.Contains(a.Reason, text) }
	return a.Outcome == route.Unavailable && slices.ContainsFunc(notLeadingTexts, isInReason)
}
