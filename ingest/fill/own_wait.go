package fill

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// A postponed sample normally waits in sample time, like any held sample. Sample time stops when the current source
// dies, so the wait is also limited to a number of calls of Expire.

// postponedIdleMax is the limit for targets that are scraped at least once a minute.
const postponedIdleMax = 3

// agePostponed counts a run of Expire for each request with postponed samples. If such a request has waited for
// postponedIdleMax runs and its source is no longer current, its scrape time is set to never. That makes it overdue, so
// that Release decides about its samples.
func (t *Table) agePostponed() {
	for i := range t.held.requests {
		rq := &t.held.requests[i]
		if rq.own == nil {
			continue
		}
		rq.own.idle++
		if rq.own.idle >= postponedIdleMax && rq.source != t.current {
			// After a switchover it is a standby's, and overdue.
			rq.scrapeTime = never
		}
	}
}

// hasOldPostponed reports whether the oldest request with postponed samples has waited for postponedIdleMax runs of
// Expire. That is the shortest limit of any target, so until then no postponed sample has waited too long.
func (t *Table) hasOldPostponed() bool {
	return len(t.own.requests) > 0 && t.own.requests[0].idle >= postponedIdleMax // the first is the oldest
}

// hasExpiredPostponed reports whether a series has a postponed sample of the current source that may wait no longer.
func (t *Table) hasExpiredPostponed(r *row) bool {
	if !t.hasOldPostponed() {
		return false
	}
	limit := t.postponedIdleLimit(t.targetOf(r))
	return t.held.contains(r, forever, func(h *held) bool {
		rq := &t.held.requests[h.request]
		return rq.own != nil && rq.source == t.current && rq.own.idle >= limit
	})
}

// postponedIdleLimit returns for how many calls of Expire a target's postponed samples may wait. While a standby is
// sending, its next scrape of a slow target may take one interval to arrive, and the current source's next scrape
// another interval.
func (t *Table) postponedIdleLimit(g *target) int {
	if !slices.ContainsFunc(g.sources, t.isSendingStandby) {
		return postponedIdleMax
	}
	return max(postponedIdleMax, int(2*min(g.interval(), slowestInterval)/ExpireInterval.Milliseconds())+1)
}

// isSendingStandby reports whether p belongs to a standby that still has the target and is up to date: its newest
// buffered sample is at most about one round, plus the usual delay, behind the current source. A round counts as at
// least a minute here.
func (t *Table) isSendingStandby(p presence) bool {
	if p.source == t.current || p.source == 0 || p.hasRemoved {
		return false
	}
	s := t.source(p.source)
	round := s.round
	if round == 0 { // it has scraped no target twice, so it may have only slow jobs
		round = slowestInterval
	}
	return t.clock-s.newestBuffered <= max(round, holes.PresumedInterval)*9/8+t.Delay.Milliseconds()
}
