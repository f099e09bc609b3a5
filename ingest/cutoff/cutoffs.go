package cutoff

import (
	"math"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm"
)

const none = math.MinInt64 // a time before every sample time

// Cutoffs holds, for each series, the newest sample time in the log before a switchover, plus the clock skew guard. It
// is safe for concurrent use.
type Cutoffs struct {
	state      fsm.OpenSwitchover
	series     *seriesSet
	backfilled *seriesSet // what an earlier leader, or an import, has written of the new source
	others     int64      // cutoff of all series that the log does not contain
	highest    int64
	guard      int64
	rulesFrom  int64           // the new source's own alerts and rules begin after this time
	scraped    map[string]bool // metrics that only look like rules
	// liveRulesFrom is rulesFrom by the new source's own clock. If that is 30 s behind, the results that it computes in its first
	// 30 s as the current source are older than the former source's last sample.
	liveRulesFrom int64
	// resumable has the last value of each series with its own timestamps that ended before the scrapes in the new
	// source's live requests. A live value resumes such a series, even if a delay makes it older than the stale marker.
	resumable *seriesSet

	path        *PathChange
	scrapeTimes map[int64]bool // of the samples of `up` that were read from the log
	targets     renamedTargets
	progress    progress
	begun       atomic.Int64
	gaps        gapMeter
}

// Series returns the number of series that have a cutoff of their own.
func (c *Cutoffs) Series() int { return c.series.count }

// Highest returns the highest cutoff.
func (c *Cutoffs) Highest() int64 { return c.highest }

// Newest returns the highest cutoff without the clock skew guard.
func (c *Cutoffs) Newest() int64 { return c.highest - c.guard }

// cutoffOf returns the cutoff of a series, given its newest sample in the log. A series that the log lacks gets the
// default cutoff, c.others.
func (c *Cutoffs) cutoffOf(n newest) int64 {
	if n.has(isLogged) {
		return n.time() + c.guard
	}
	return c.others
}

// backfilledUpTo returns the newest time of a series that the log already has from the new source, through an earlier
// leader's backfill or an import, or none. Buffered samples up to that time must not be written again.
func (c *Cutoffs) backfilledUpTo(hash uint64) int64 {
	if n := c.backfilled.get(hash); n.has(isLogged) {
		return n.time()
	}
	return none
}
