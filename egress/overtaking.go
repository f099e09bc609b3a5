package egress

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// A group with a cursor of its own shares its database with the other groups of its tenant. After an outage they could
// run through their backlog first, and a storage without an out-of-order window would then find the group's too old.

const (
	// overtakeMax is how far the destination's cursor gets ahead of such a lane. Beyond twice as much, nothing is left to save.
	overtakeMax = 2 * stretchTimeMax
	// overtakeAfter is how long the others wait for a lane that gets nothing accepted. An ingester restarts in that time.
	overtakeAfter = 5 * time.Minute
	overtakeCheck = 100 * time.Millisecond
)

// awaitLanes waits while a stretch would make the backlog of a lane too old. Live samples never wait.
func (p *planner) awaitLanes(ctx context.Context, next *stretch) error {
	if p.lanes == nil || !isLater(p.Now().UnixMilli(), next.begin, stretchTimeMax) {
		return nil
	}
	for key, lane := range p.lanes.sharingDatabase() {
		for {
			oldest, err := p.oldestTimeOf(ctx, key, next.after)
			if err != nil {
				return err
			}
			if p.delivers(key) {
				lane.awaitedSince = time.Time{}
			}
			if !isLater(p.newest, oldest, overtakeMax) || isLater(next.begin, oldest, 2*overtakeMax) {
				break
			}
			if lane.awaitedSince = cmp.Or(lane.awaitedSince, time.Now()); time.Since(lane.awaitedSince) >= overtakeAfter {
				break
			}
			if err := sleep(ctx, overtakeCheck); err != nil {
				return err
			}
		}
	}
	return nil
}

// sharingDatabase returns the lanes of single groups, or all lanes if the destination puts all tenants into one.
func (l *lanes) sharingDatabase() map[string]*leftLane {
	l.mu.Lock()
	defer l.mu.Unlock()
	sharing := map[string]*leftLane{}
	for key, lane := range l.left {
		if _, isGroup := fsm.ParseLane(key); isGroup || l.target.client.HasOwnTenant() {
			sharing[key] = lane
		}
	}
	return sharing
}

// oldestTimeOf returns the time of the first batch up to an index that a lane has not delivered, or the highest time.
func (p *planner) oldestTimeOf(ctx context.Context, key string, limit uint64) (int64, error) {
	cursor, own, _, hasCursor := p.State.Cursors(p.destination, key)
	if hasCursor {
		cursor = own
	}
	for b, err := range p.readLog(ctx, cursorID{p.destination, true, key}, cursor, limit) {
		if err != nil {
			return 0, err
		}
		if b.kind == acceptedBatch && b.Counts.Samples() > 0 {
			return b.believedTime(), nil
		}
	}
	return math.MaxInt64, nil
}
