package egress

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// stretch is a part of the log that is sent at once: the entries behind the index after, up to the index to.
type stretch struct {
	after, to uint64
	protocols map[fsm.GroupID]wire.Protocol // remote-write version in which each group is sent
	limits    limits
	byTenant  []*tenantPart
	full      bool      // the stretch takes no more batches
	built     time.Time // when the requests of a full stretch were ready

	stored      int64 // bytes of the batches' bodies, as the log has them
	samples     uint64
	series      int   // number of series and of metadata
	decoded     int64 // bytes of the bodies, decoded
	entries     int   // number of batches, with those that are dropped unread
	bookkeeping int   // bytes of all entries that are no batches
	tally       tally // counts of the batches that are in no tenantPart: skipped, or left to a tenant's cursor
}

// tenantPart is the part of a stretch that belongs to one tenant. Each tenant has its own requests.
type tenantPart struct {
	stretch *stretch // nil for a single request that carries no stretch
	name    string
	batches []batch
	backlog fsm.Backlog // the batches, as they are counted in the backlog
	decoded int64       // bytes of the batches' bodies, decoded
	unread  tally       // counts of the tenant's other batches, which are dropped unread

	version  int // version of refusedSeries for which the requests were made; zero: there are no requests yet
	requests []*request
	known    []*request    // series that are known to be refused: withheld ones, and those that are refused again
	refused  []refusedPart // refused samples that become dead letters
	accepted atomic.Bool   // the destination has accepted some samples of this part

	mu    sync.Mutex // protects tally while requests are sent side by side
	tally tally      // what became of the samples
}

// partOf returns a tenant's part of the stretch. It makes a new part if there is none.
func (s *stretch) partOf(tenant string) *tenantPart {
	i := slices.IndexFunc(s.byTenant, func(tp *tenantPart) bool { return tp.name == tenant })
	if i < 0 {
		i = len(s.byTenant)
		s.byTenant = append(s.byTenant, &tenantPart{stretch: s, name: tenant})
	}
	return s.byTenant[i]
}

// requests lists the requests of all tenants.
func (s *stretch) requests() (list []*request) {
	for _, tp := range s.byTenant {
		list = append(list, tp.requests...)
	}
	return list
}

// isUndelivered says whether the destination has accepted no sample of the stretch.
func (s *stretch) isUndelivered() bool {
	return !slices.ContainsFunc(s.byTenant, func(tp *tenantPart) bool { return tp.accepted.Load() })
}

// hasBatchOlderThan says whether a part has samples or metadata from before a time.
func (tp *tenantPart) hasBatchOlderThan(than int64) bool {
	return slices.ContainsFunc(tp.batches, func(b batch) bool {
		oldest, _ := b.timeRange()
		return oldest < than
	})
}

// discardRequests forgets the requests of a part, and what became of their samples.
func (tp *tenantPart) discardRequests() {
	tp.requests, tp.known, tp.refused, tp.tally = nil, nil, nil, tally{}
}
