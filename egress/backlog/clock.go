package backlog

import (
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// clockStepDistrust is how long a forward step of the node's clock is distrusted. The samples cannot confirm such a
// step, because a source may share the faulty clock.
const clockStepDistrust = 10 * time.Minute

// Clock estimates the current time in two ways: from the node's clock, and from the timestamps of arriving samples.
type Clock struct {
	State *fsm.FSM
	Now   func() time.Time

	mu              sync.Mutex
	newest          int64     // the newest trusted sample time of all sources; zero if there is none
	arrived, looked time.Time // when that time was first seen, and when the state was last read
	groups          map[fsm.GroupID]groupClock
	wall            int64 // the last trusted reading of the node's clock
	wallAt          time.Time
}

// Present estimates the current time from the node's clock and from the newest sample of any source, and returns the
// earlier and the later estimate in Unix milliseconds. While no samples arrive, the second estimate advances with the
// monotonic clock. earliest ignores a forward step of the node's clock for clockStepDistrust, so that a wrong clock
// does not make waiting samples look too old. Before the first sample, the range is unbounded.
func (c *Clock) Present() (earliest, latest int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newest == 0 || time.Since(c.looked) >= time.Second {
		newest := c.readNewest()
		c.looked = time.Now()
		if newest != c.newest {
			c.newest, c.arrived = newest, c.looked
		}
	}
	if c.newest == 0 {
		return math.MinInt64 / 2, math.MaxInt64 / 2
	}
	now, since := c.Now().UnixMilli(), time.Since(c.wallAt)
	if since >= clockStepDistrust || !IsLater(now, c.wall, since+fsm.FutureMax) {
		c.wall, c.wallAt, since = now, time.Now(), 0
	}
	ofSamples := c.newest + time.Since(c.arrived).Milliseconds()
	return min(c.wall+since.Milliseconds(), ofSamples), max(now, ofSamples)
}

// groupClock is the newest trusted sample time of a group, and when that was first seen.
type groupClock struct {
	newest int64
	since  time.Time
}

// readNewest returns the newest sample time of all groups. It ignores a group whose time is ahead of the node's once
// that group has been silent for clockStepDistrust while another one sends. Only the group's own sources could correct
// its time, so it would otherwise stay in the future.
func (c *Clock) readNewest() (newest int64) {
	var lastHeard time.Time
	groups, now := map[fsm.GroupID]groupClock{}, c.Now().UnixMilli()
	for _, g := range c.State.Groups() {
		own := groupClock{since: time.Now()}
		for i := range g.Sources {
			own.newest = max(own.newest, g.Sources[i].Newest)
		}
		if before, isKnown := c.groups[g.ID]; isKnown && before.newest == own.newest {
			own = before
		}
		if groups[g.ID] = own; own.since.After(lastHeard) {
			lastHeard = own.since
		}
	}
	c.groups = groups
	for _, g := range groups {
		if lastHeard.Sub(g.since) < clockStepDistrust || !IsLater(g.newest, now, fsm.FutureMax) {
			newest = max(newest, g.newest)
		}
	}
	return newest
}
