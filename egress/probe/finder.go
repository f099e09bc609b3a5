package probe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/egress/random"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A batch is near if it is at most nearBytes of log and nearTime of sample time ahead. A much newer sample would
	// make a storage that has just recovered refuse the backlog as too old.
	nearBytes = 8 << 20
	nearTime  = 15 * time.Minute
	// othersEnough is the number of other series after which Ahead stops searching and picks one.
	othersEnough = 10_000
	// repeatsTime is how far an earlier leader may have got ahead of the cursor.
	repeatsTime = 2 * profile.SpanMax
)

// Finder finds probes in the part of the log that a cursor still has to deliver.
type Finder struct {
	Log    backlog.Log
	Lane   backlog.Lane
	Filter *payload.Filter
	Random *random.Source
	// SharesDatabase is true if the destination stores all tenants in one database.
	SharesDatabase bool

	// These fields record what Neighbour has read. Without them, each failure would read the whole backlog in search of
	// a group that has no batch in it.
	mu     sync.Mutex
	readTo uint64
	newest map[fsm.GroupID]uint64
}

// forEachBatch visits the batches with samples between two indexes, until visit returns false.
func (f *Finder) forEachBatch(ctx context.Context, after, limit uint64, visit func(*backlog.Batch) bool) error {
	for b, err := range f.Log.Read(ctx, f.Lane, after, limit) {
		if err != nil {
			return err
		}
		if b.Kind != backlog.Accepted || b.Counts.Samples() == 0 {
			continue
		}
		if goesOn := visit(b); !goesOn {
			return nil
		}
	}
	return nil
}

// waiting returns the index range (cursor, limit] that the lane still has to deliver. isLeft reports whether the common
// lane skips a group's batches, because the state has an isolated lane for them. It is false until that lane has a
// cursor, and again once the lane has caught up.
func (f *Finder) waiting() (cursor, limit uint64, isLeft func(fsm.GroupID) bool) {
	cursor, limit, _ = f.Lane.Position(f.Log.State) // first, because the command that moves it may make a lane
	dest, _ := f.Log.State.Destination(f.Lane.Destination)
	return cursor, limit, func(id fsm.GroupID) bool {
		return f.Lane.IsCommon() && dest.LaneOf(id).IsIsolated()
	}
}

// HasOtherTenants reports whether this is the common lane, and it also delivers a tenant other than the given one.
func (f *Finder) HasOtherTenants(tenant string) bool {
	_, _, isLeft := f.waiting()
	return f.Lane.IsCommon() && slices.ContainsFunc(f.Log.State.Tenants(), func(other string) bool {
		return other != tenant && !isLeft(fsm.GroupID{Tenant: other})
	})
}
