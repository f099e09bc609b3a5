package probe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/chance"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A batch is near if at most nearBytes of the log, and nearTime of sample time, lie before it. A much newer sample
	// would make a storage that has just come back refuse the backlog as too old.
	nearBytes = 8 << 20
	nearTime  = 15 * time.Minute
	// othersEnough is among how many other series one is chosen.
	othersEnough = 10_000
	// repeatsTime is how far an earlier leader may have got ahead of the cursor.
	repeatsTime = 2 * SpanMax
)

// Finder finds probes in the part of the log that a cursor still has to deliver.
type Finder struct {
	Log    backlog.Log
	Lane   backlog.Lane
	Filter *payload.Filter
	Random *chance.Source
	// SharesDatabase says that the destination puts all tenants into one.
	SharesDatabase bool

	// What Neighbour has read. Otherwise each failure would read the whole backlog for a group that has nothing in it.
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

// waiting returns the part of the log that waits, and which groups have earlier samples waiting at another cursor.
// Those that are only about to get one, or have caught up, do not count: they wait for this cursor.
func (f *Finder) waiting() (cursor, limit uint64, isLeft func(fsm.GroupID) bool) {
	cursor, limit, _ = f.Lane.Position(f.Log.State) // first, because the command that moves it may make a lane
	dest, _ := f.Log.State.Destination(f.Lane.Destination)
	return cursor, limit, func(id fsm.GroupID) bool {
		return f.Lane.IsCommon() && backlog.LaneOf(&dest, id).IsIsolated()
	}
}

// HasOtherTenants says whether other tenants may wait for the cursor.
func (f *Finder) HasOtherTenants(tenant string) bool {
	_, _, isLeft := f.waiting()
	return f.Lane.IsCommon() && slices.ContainsFunc(f.Log.State.Tenants(), func(other string) bool {
		return other != tenant && !isLeft(fsm.GroupID{Tenant: other})
	})
}
