package late

import (
	"time"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// vmagent sends new samples before its backlog. If pods or labels have changed in the meantime, the log has none of the
// backlog's series, and the backlog looks like an import. The difference is that a backlog of scrapes includes `up`. A
// large target fills whole requests, so its `up` may arrive up to upBefore earlier or upAfter later.
const (
	upBefore = time.Minute
	upAfter  = 20 * time.Second
)

// mayRepeatReplica reports whether another source may have delivered the samples of an old request. That is possible if
// the request has series that look scraped, its source has a name, and its group has had replicas.
func (c *cycle) mayRepeatReplica(q *request) bool {
	return q.hasTargets && !fill.IsUnnamed(c.source.Name) && c.deps.State.HasHadReplicas(c.source.Group)
}

// isBacklogOfScrapes reports whether a request that looks like an import arrived together with old samples of `up`, and
// another source may already have delivered its samples. Such a request is not stored as an import.
func (c *cycle) isBacklogOfScrapes(q *request) (is bool) {
	c.locked(func() { is = c.server.oldScrapesAt >= q.item.Arrived-upBefore.Microseconds() })
	return is && c.mayRepeatReplica(q)
}

// mayBeBacklogOfScrapes reports whether isBacklogOfScrapes may still become true. The request must then wait, because
// the old `up` samples may be in a later request.
func (c *cycle) mayBeBacklogOfScrapes(q *request) bool {
	return c.ageOf(q.item) < upAfter && c.mayRepeatReplica(q)
}

// giveUpBacklogIfCrowded is for a source that is not yet known to be a replica or unrelated. If the buffer is half
// full, it lets the source's old backlog leave the buffer. The source can be classified only after it has caught up,
// which a full buffer would prevent.
func (c *cycle) giveUpBacklogIfCrowded() {
	if !c.deps.Standbys.IsHalfFull() {
		return
	}
	for _, q := range c.requests {
		if q.item.Tally.Has(standby.OldBacklog) {
			q.hasLate.Store(false)
			q.isSuspect = false
		}
	}
}
