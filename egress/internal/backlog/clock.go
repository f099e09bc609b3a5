package backlog

import (
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// stepDoubt is for how long a step forward of the node's clock is not believed. A source may share the fault.
const stepDoubt = 10 * time.Minute

// Clock tells the present by two witnesses: the node's clock, and the samples that arrive.
type Clock struct {
	State *fsm.FSM
	Now   func() time.Time

	mu              sync.Mutex
	newest          int64     // the newest believed sample time of all sources; zero: none
	arrived, looked time.Time // when that time was first seen, and when the state was last read
	groups          map[fsm.GroupID]groupClock
	wall            int64 // the last believed time of the node
	wallAt          time.Time
}

// Present returns the earlier and the later of the two times. That of the samples runs on by the monotonic clock while
// none arrive.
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
	if since >= stepDoubt || !IsLater(now, c.wall, since+fsm.FutureMax) {
		c.wall, c.wallAt, since = now, time.Now(), 0
	}
	ofSamples := c.newest + time.Since(c.arrived).Milliseconds()
	return min(c.wall+since.Milliseconds(), ofSamples), max(now, ofSamples)
}

// groupClock is the newest believed sample time of a group, and when that was first seen.
type groupClock struct {
	newest int64
	since  time.Time
}

// readNewest returns the newest sample time of all groups. A group whose time is ahead of the node's is no witness once
// it has been silent for stepDoubt beside one that sends: only its own sources could have that time set back.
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
		if lastHeard.Sub(g.since) < stepDoubt || !IsLater(g.newest, now, fsm.FutureMax) {
			newest = max(newest, g.newest)
		}
	}
	return newest
}
