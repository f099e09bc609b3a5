package cutoff

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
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

const (
	// alertSilence is how long the former source may have sent no sample of an alert that was still active.
	alertSilence = time.Minute
	// ruleDelayMax is the longest delay of a rule's timestamps that is added to alertSilence. Together they are the
	// five minutes for which queries show the last result anyway.
	ruleDelayMax = 4 * time.Minute
)

// Request is a request of the new source.
type Request struct {
	*wire.Request
	Hashes []uint64
	// BufferedAt is when the request entered the standby buffer, in Unix milliseconds. It is 0 for a live request.
	BufferedAt int64
	// DroppedUpTo is the time of the last scrape of which the standby buffer may have dropped another part, or 0.
	DroppedUpTo int64
}

// ForRequest returns the cutoffs for the series of one request, by their hashes. Those of a buffered request are later if the
// log already has samples of the series from the new source, or if its scrapes may be incomplete. Four kinds of series have a
// rule of their own:
//
//   - An alert or the result of a recording rule that the old source did not have begins at the switchover.
//   - Any other series that the log lacks has no cutoff unless the old source has delivered the request's period; see unlogged.go.
//   - A stale marker does not cut off live values with delayed timestamps; see Cutoffs.resumable.
//   - A pushed series has no cutoff where the new source goes back in time; see pushed.go.
func (c *Cutoffs) ForRequest(r Request, pushed Pushed) func(hash uint64) int64 {
	c.NoteRequest(r)
	c.gaps.noteScrapes(r.Request)
	ofUnlogged, alerts := c.cutoffOfUnlogged(r), c.alertsOfNewSource(r)
	renamed := c.cutoffsOfRenamed(r)
	isBuffered := r.BufferedAt != 0
	return func(hash uint64) int64 {
		if pushed.GoesBack[hash] {
			return c.copiesAfter()
		}
		n := c.series.get(hash)
		cutoff := c.cutoffOf(n)
		if value := c.resumable.get(hash); value.has(isLogged) && n.has(isEnded) && !isBuffered {
			cutoff = value.time()
		}
		if !n.has(isLogged) && (!alerts[hash] || c.path != nil) {
			cutoff = ofUnlogged
		}
		if upTo, isRenamed := renamed[hash]; isRenamed {
			cutoff = max(cutoff, upTo)
		}
		switch {
		case alerts[hash] && isBuffered:
			cutoff = max(cutoff, c.rulesFrom)
		case alerts[hash]:
			cutoff = max(cutoff, c.liveRulesFrom)
		}
		if isBuffered {
			cutoff = max(cutoff, c.backfilledUpTo(hash))
		}
		if r.DroppedUpTo != 0 {
			cutoff = max(cutoff, r.DroppedUpTo)
		}
		return cutoff
	}
}

// Covers reports whether all samples of a request are at or below the cutoffs of their series. It changes no cutoff, so
// it can be called for requests in any order. It may return false even if ForRequest would drop every sample.
func (c *Cutoffs) Covers(r *wire.Request, hashes []uint64) bool {
	if r.Counts.MaxTime > c.highest || r.Protocol == wire.V1 && r.Counts.Metadata > 0 {
		return false
	}
	for i := range r.Series {
		s := &r.Series[i]
		if s.Reason != "" {
			continue
		}
		if n := c.series.get(hashes[i]); s.Counts.Samples() == 0 || !n.has(isLogged) || s.Counts.MaxTime > c.cutoffOf(n) {
			return false
		}
	}
	c.gaps.noteScrapes(r) // the old source may have lost another shard of these scrapes
	return true
}

// alertsOfNewSource returns the hashes of the alerts and rule results in a request that the former source was not
// sending at the time of the switchover. Their samples from before the switchover are cut off, because until then only
// the former source's rules count. It checks only the series that have such samples.
func (c *Cutoffs) alertsOfNewSource(r Request) (alerts map[uint64]bool) {
	hashes := r.Hashes
	for i := range r.Series {
		if r.Series[i].Counts.MinTime > c.rulesFrom {
			continue
		}
		if metric := r.MetricName(i); !wire.IsAlert(metric) && (!wire.IsRule(metric) || c.scraped[metric]) {
			continue
		}
		n := c.series.get(hashes[i])
		isLive := n.has(isLogged) && !n.has(isEnded)
		switch {
		case isLive && r.Series[i].HasStaleMarker(): // the log has the series from an earlier epoch, and lacks its end
			delete(alerts, hashes[i])
		case !isLive, n.has(isOfOther), c.cutoffOf(n) < c.rulesFrom-alertSilence.Milliseconds()-r.delayOfRule(i):
			if alerts == nil {
				alerts = make(map[uint64]bool)
			}
			alerts[hashes[i]] = true
		}
	}
	return alerts
}

// delayOfRule returns by how many milliseconds the timestamps of series i lag, as those of a federated recording rule
// do, or of any rule with a query offset. The former source's last sample of it is that much older too. The series has a
// sample from before the switchover.
func (r Request) delayOfRule(i int) int64 {
	if r.BufferedAt == 0 {
		return ruleDelayMax.Milliseconds()
	}
	return min(max(r.BufferedAt-r.Series[i].Counts.MaxTime, 0), ruleDelayMax.Milliseconds())
}

// CountUnexamined returns how many samples upTo, a result of ForRequest, drops from series that are not in the log.
// They are dropped on the assumption that the former source has delivered them. Samples that an earlier leader has
// backfilled are not counted.
func (c *Cutoffs) CountUnexamined(r *wire.Request, hashes []uint64, upTo func(hash uint64) int64) (samples uint64) {
	for i, hash := range hashes {
		if r.Series[i].Reason != "" || c.series.get(hash).has(isLogged) {
			continue
		}
		backfilled := c.backfilledUpTo(hash)
		cutoff := upTo(hash)
		r.Times(i, func(ms int64) {
			if backfilled < ms && ms <= cutoff {
				samples++
			}
		})
	}
	return samples
}
