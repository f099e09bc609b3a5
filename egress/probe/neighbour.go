package probe

import (
	"context"
	"maps"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/random"
	"github.com/highlander-io/highlander/fsm"
)

// NeighbourQuery selects the groups from which Neighbour may take a probe.
type NeighbourQuery struct {
	Group         fsm.GroupID
	OfOtherTenant bool // only groups of other tenants qualify
	OfAnyGroup    bool // every group qualifies, including Group itself
	IsFar         bool // only a sample that is not near qualifies; see NearTo
	// Rank is optional. Groups with a higher rank are preferred.
	Rank   func(fsm.GroupID) int
	NearTo int64 // a sample for the same database must be near to this time
}

// allows reports whether a probe may be taken from a group. Groups of other tenants always qualify. The other groups of
// the same tenant qualify unless OfOtherTenant is set, and q.Group itself only with OfAnyGroup.
func (q NeighbourQuery) allows(id fsm.GroupID) bool {
	if q.OfAnyGroup || id.Tenant != q.Group.Tenant {
		return true
	}
	return id != q.Group && !q.OfOtherTenant
}

// rankOf returns how much a group is preferred as the source of a probe; higher is better. Without q.Rank, all groups
// are equal.
func (q NeighbourQuery) rankOf(id fsm.GroupID) int {
	if q.Rank == nil {
		return 0
	}
	return q.Rank(id)
}

// reservoir picks one candidate from a stream, uniformly among those with the highest rank.
type reservoir struct {
	rank, candidates int
}

// draw reports whether the next candidate, which has the given rank, replaces the choice so far. This is reservoir
// sampling: in the end, each candidate with the highest rank is equally likely to be chosen.
func (r *reservoir) draw(random *random.Source, rank int) bool {
	if rank < r.rank {
		return false
	}
	if rank > r.rank {
		*r = reservoir{rank: rank}
	}
	r.candidates++
	return random.IntN(r.candidates) == 0
}

// Neighbour returns a probe with the first waiting sample of a random other group, or nil. If one group's requests fail
// and this sample is accepted, the storage is not down. Neighbour also returns nil while another call is searching.
func (f *Finder) Neighbour(ctx context.Context, q NeighbourQuery) (probe *payload.Request, err error) {
	if !f.mu.TryLock() {
		return nil, nil
	}
	defer f.mu.Unlock()
	cursor, limit, isLeft := f.waiting()
	matches := func(id fsm.GroupID) bool { return !isLeft(id) && q.allows(id) }
	after := f.searchStart(cursor, matches)
	// After the first far batch, only another tenant can still have a near one.
	endsAtFar := f.SharesDatabase || q.IsFar || !f.HasOtherTenants(q.Group.Tenant)
	choice := neighbourChoice{query: q, decoder: f.Filter.NewDecoder(), seen: map[fsm.GroupID]bool{}, random: f.Random}
	extraBytes := 0 // read since a probe was found, or since there is little hope of one
	err = f.forEachBatch(ctx, after, limit, func(b *backlog.Batch) bool {
		f.readTo = max(f.readTo, b.Index)
		f.newest[b.Group] = max(f.newest[b.Group], b.Index)
		isFar := f.isFar(b, q)
		if matches(b.Group) {
			choice.consider(b, isFar)
		}
		isPastNear := isFar && endsAtFar && !isLeft(b.Group)
		if choice.probe != nil || isPastNear {
			extraBytes += len(b.Body)
		}
		return extraBytes < nearBytes
	})
	return choice.probe, err
}

// searchStart returns the log index after which the search for a neighbour starts. It skips what earlier searches have
// read (up to f.readTo), unless a matching group has a waiting batch there. f.newest has the index of each group's last
// batch that those searches have seen. The caller holds the lock.
func (f *Finder) searchStart(cursor uint64, matches func(fsm.GroupID) bool) uint64 {
	if f.newest == nil {
		f.newest = map[fsm.GroupID]uint64{}
	}
	maps.DeleteFunc(f.newest, func(_ fsm.GroupID, index uint64) bool { return index <= cursor })
	for id := range f.newest {
		if matches(id) {
			return cursor
		}
	}
	return max(f.readTo, cursor)
}

// isFar reports whether a sample of a batch could make the storage refuse the failing group's backlog as too old.
func (f *Finder) isFar(b *backlog.Batch, q NeighbourQuery) bool {
	if !f.SharesDatabase && b.Group.Tenant != q.Group.Tenant {
		return false
	}
	return backlog.IsLater(min(b.Counts.MinTime, b.BelievedTime()), q.NearTo, nearTime)
}

// neighbourChoice chooses among the first batches of the groups. A later one would overtake samples of its own series.
type neighbourChoice struct {
	query     NeighbourQuery
	decoder   *payload.Decoder
	random    *random.Source
	seen      map[fsm.GroupID]bool
	reservoir reservoir
	probe     *payload.Request
}

// consider enters a batch into the random choice of a neighbour, if it is its group's first usable batch and is near or
// far as the query asks. If the batch is drawn, the oldest sample of one of its series becomes the probe.
func (n *neighbourChoice) consider(b *backlog.Batch, isFar bool) {
	if n.seen[b.Group] {
		return
	}
	// The source's clock is ahead, so the refusal of its sample would say nothing about the storage.
	if backlog.IsLater(b.Counts.MinTime, b.Time, fsm.FutureMax) {
		return
	}
	if isFar && !n.query.IsFar { // another shard of the group may still bring a near batch
		return
	}
	n.seen[b.Group] = true
	if isFar != n.query.IsFar {
		return
	}
	isChosen := n.reservoir.draw(n.random, n.query.rankOf(b.Group))
	if !isChosen {
		return
	}
	c := n.decoder.Contents(b)
	for _, s := range c.Random(n.random, 1) {
		n.probe = c.Single(s, s.Oldest)
	}
}
