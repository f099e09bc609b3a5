// Package probe remembers what a destination has shown, and chooses the samples that are sent only to learn more. It
// sends nothing itself. Each probe is one real sample, which is not counted, and there are six kinds:
//
//	single     of a refused request: is it refused as the whole was? (payload.Contents.Single)
//	recheck    the same after an unknown outcome: does an ingester still fail?
//	neighbour  the first waiting sample of another tenant or group: is the failure theirs too?
//	ahead      a later sample of the same group, while the destination refuses everything
//	repeat     a sample that is delivered already: does the destination accept repeats, and is its window as claimed?
//	step       a later sample of a repeat's series, within the window that is confirmed: the repeat then shows more
package probe

import (
	"cmp"
	"context"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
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
		if err != nil || b.Kind == backlog.Accepted && b.Counts.Samples() > 0 && !visit(b) {
			return err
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

// NeighbourQuery says which neighbours of a group will do.
type NeighbourQuery struct {
	Group         fsm.GroupID
	OfOtherTenant bool // not one of the same tenant
	OfAnyGroup    bool // Group itself will do too
	IsFar         bool // only one that is not near will do, see NearTo
	// Rank may say which groups are chosen before others: those with the highest number.
	Rank   func(fsm.GroupID) int
	NearTo int64 // a sample for the same database must be near to this time
}

func (q NeighbourQuery) allows(id fsm.GroupID) bool {
	if q.OfAnyGroup || id.Tenant != q.Group.Tenant {
		return true
	}
	return id != q.Group && !q.OfOtherTenant
}

func (q NeighbourQuery) rankOf(id fsm.GroupID) int {
	if q.Rank == nil {
		return 0
	}
	return q.Rank(id)
}

// reservoir chooses one of the candidates that come one after the other. Those of the highest rank have the same chance.
type reservoir struct {
	rank, candidates int
}

// draw says whether the next candidate replaces the choice so far.
func (f *reservoir) draw(rank int) bool {
	if rank < f.rank {
		return false
	}
	if rank > f.rank {
		*f = reservoir{rank: rank}
	}
	f.candidates++
	return rand.IntN(f.candidates) == 0
}

// Neighbour returns the first waiting sample of a random other group, or nil. It returns nil while another call looks.
func (f *Finder) Neighbour(ctx context.Context, q NeighbourQuery) (probe *payload.Request, err error) {
	if !f.mu.TryLock() {
		return nil, nil
	}
	defer f.mu.Unlock()
	cursor, limit, isLeft := f.waiting()
	matches := func(id fsm.GroupID) bool { return !isLeft(id) && q.allows(id) }
	if f.newest == nil {
		f.newest = map[fsm.GroupID]uint64{}
	}
	maps.DeleteFunc(f.newest, func(_ fsm.GroupID, index uint64) bool { return index <= cursor })
	after := max(f.readTo, cursor)
	for id := range f.newest {
		if matches(id) {
			after = cursor
		}
	}
	hasOtherTenants := f.HasOtherTenants(q.Group.Tenant)
	decoder, seen, stored := f.Filter.NewDecoder(), map[fsm.GroupID]bool{}, 0
	var choice reservoir
	// Behind far batches, only another tenant can still have a near one.
	endsAtFar := f.SharesDatabase || !hasOtherTenants || q.IsFar
	err = f.forEachBatch(ctx, after, limit, func(b *backlog.Batch) bool {
		isFar := backlog.IsLater(min(b.Counts.MinTime, b.BelievedTime()), q.NearTo, nearTime) &&
			(f.SharesDatabase || b.Group.Tenant == q.Group.Tenant)
		f.readTo, f.newest[b.Group] = max(f.readTo, b.Index), max(f.newest[b.Group], b.Index)
		isFuture := backlog.IsLater(b.Counts.MinTime, b.Time, fsm.FutureMax) // its refusal would say nothing
		isFirst := !seen[b.Group] && !isFuture && matches(b.Group)
		if isFirst && (q.IsFar || !isFar) { // a near group's later samples would overtake its first ones
			seen[b.Group] = true
		}
		if isFirst && isFar == q.IsFar {
			if choice.draw(q.rankOf(b.Group)) {
				c := decoder.Contents(b)
				for _, s := range c.Random(1) {
					probe = c.Single(s, s.Oldest)
				}
			}
		}
		if probe != nil || isFar && !isLeft(b.Group) && endsAtFar {
			stored += len(b.Body)
		}
		return stored < nearBytes
	})
	return probe, err
}

// Reach says which later samples of a refused series may be tried.
type Reach uint8

// The reaches.
const (
	InTurn   Reach = iota // only one that is older: the refused sample may lie in the future
	Doubling              // the 1st, 2nd, 4th and so on, and the last: the beginning of the backlog may be too old
	Stepping              // like Doubling, but first each one that an earlier leader may have delivered
)

// Ahead offers samples of the group of a refused piece to try, by their position in the log, until try returns false:
// later ones of one series, at first one of the piece, and in turn also the first one of a series that it does not have.
// isMore says that samples wait behind the piece.
func (f *Finder) Ahead(ctx context.Context, refused *payload.Contents, of payload.Series, reach Reach,
	try func(probe *payload.Request, isSameSeries bool) bool,
) (isMore bool, err error) {
	cursor, limit, isLeft := f.waiting()
	if isLeft(refused.Account.Group) {
		return false, nil
	}
	seen, wanted := map[uint64]bool{}, refused.Identity(of)
	for _, s := range refused.Series {
		seen[refused.Identity(s)] = true
	}
	var other, last *payload.Request
	decoder, stored, others, later, previous, goesOn := f.Filter.NewDecoder(), 0, 0, uint(0), of.Oldest, true
	err = f.forEachBatch(ctx, cursor, limit, func(b *backlog.Batch) bool {
		if b.Index > refused.Account.Index {
			isMore, stored = true, stored+len(b.Body)
		}
		isNear := stored < nearBytes && !backlog.IsLater(b.BelievedTime(), refused.Counts.MaxTime, nearTime)
		if mayGoOn := isNear || reach != InTurn; !mayGoOn || b.Group != refused.Account.Group {
			return mayGoOn
		}
		c := decoder.Contents(b)
		isSetBack := isMore && previous >= of.Oldest && backlog.IsLater(of.Oldest, b.Counts.MaxTime, nearTime)
		if isSetBack || backlog.IsLater(b.Counts.MinTime, previous, nearTime) { // the series may have ended
			for _, s := range c.Random(1) {
				wanted = c.Identity(s)
			}
		}
		for _, s := range c.Series {
			id := c.Identity(s)
			if reach == InTurn && !seen[id] && s.Samples > 0 {
				seen[id], others = true, others+1
				if rand.IntN(others) == 0 { // each series has the same chance
					other = c.Single(s, s.Oldest)
				}
			}
			if id != wanted {
				continue
			}
			for _, at := range c.Times(s) {
				isFirstOlder := isMore && at < of.Oldest && previous >= of.Oldest
				if !goesOn || !isFirstOlder && (at <= of.Oldest || reach == InTurn) {
					continue
				}
				later, last = later+1, c.Single(s, at)
				isStep := reach == Stepping && !backlog.IsLater(at, of.Oldest, repeatsTime)
				if isFirstOlder || isStep || bits.OnesCount(later) == 1 || backlog.IsLater(at, previous, nearTime) {
					goesOn, last = try(last, true), nil
				}
				previous = at
			}
		}
		return goesOn && others < othersEnough
	})
	if err == nil && goesOn && cmp.Or(other, last) != nil {
		try(cmp.Or(other, last), other == nil)
	}
	return isMore, err
}
