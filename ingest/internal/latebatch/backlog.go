package latebatch

import (
	"time"

	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// vmagent sends new samples ahead of its backlog. If the pods or labels have changed since, the log has none of the
// backlog's series, and it looks like an import. What tells them apart is that a backlog of scrapes includes `up`. A large
// target fills whole requests, so that `up` may come a little earlier or later.
const (
	upBefore = time.Minute
	upAfter  = 20 * time.Second
)

// mayRepeatReplica reports whether another source may have delivered the samples of an old request.
func (r *round) mayRepeatReplica(q *request) bool {
	return q.hasTargets && !fill.IsUnnamed(r.source.Name) && r.deps.State.HasHadReplicas(r.source.Group)
}

// isBacklogOfScrapes reports whether a request that looks like an import has come together with old samples of `up`.
func (r *round) isBacklogOfScrapes(q *request) (is bool) {
	r.locked(func() { is = r.server.oldScrapesAt >= q.item.Arrived-upBefore.Microseconds() })
	return is && r.mayRepeatReplica(q)
}

// mayBeBacklogOfScrapes reports whether isBacklogOfScrapes may still become true.
func (r *round) mayBeBacklogOfScrapes(q *request) bool {
	return r.ageOf(q.item) < upAfter && r.mayRepeatReplica(q)
}

// giveUpBacklogIfCrowded lets the backlog of a source without a verdict leave the buffer while that is half full. The
// source gets its verdict only after catching up, which a full buffer would prevent.
func (r *round) giveUpBacklogIfCrowded() {
	if !r.deps.Standbys.IsHalfFull() {
		return
	}
	for _, q := range r.requests {
		if q.item.Tally.Has(standby.OldBacklog) {
			q.hasLate.Store(false)
			q.isSuspect = false
		}
	}
}
