package cutoff

import (
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// alertSilence is how long the old source may have sent nothing of an alert that it still had.
	alertSilence = time.Minute
	// shardSkew is how far one shard of a source is expected to be behind another.
	shardSkew = 15 * time.Second
)

// ForRequest returns the cutoffs for the series of one request of the new source, by their hashes. Those of a buffered
// request are later if the log already has samples of the series from the new source. Two kinds of series that the old
// source has not sent lately have a rule of their own:
//
//   - An alert or the result of a recording rule begins at the switchover. Before it, those of the old source counted.
//   - Any other series has no cutoff if the request was scraped after the log's part began. Its samples are new even if
//     their times are old, as with exporters of cloud metrics.
func (c *Cutoffs) ForRequest(r *wire.Request, hashes []uint64, isBuffered bool) func(hash uint64) int64 {
	c.NoteRequest(r.Counts)
	c.gaps.noteScrapes(r)
	isRecent, alerts := c.isScrapedAfterOthers(r, hashes), c.alertsOfNewSource(r, hashes)
	return func(hash uint64) int64 {
		n := c.series.get(hash)
		cutoff := c.cutoffOf(n)
		switch {
		case alerts[hash] && isBuffered:
			cutoff = max(cutoff, c.rulesFrom)
		case alerts[hash]:
			cutoff = max(cutoff, c.liveRulesFrom)
		case isRecent && !n.has(isLogged):
			cutoff = none
		}
		if isBuffered {
			cutoff = max(cutoff, c.backfilledUpTo(hash))
		}
		return cutoff
	}
}

// Covers says whether a request has nothing but samples that ForRequest would deduplicate. It changes no cutoff, so it may
// look at requests in any order. It may say no where ForRequest would leave nothing either.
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

// NoteRequest notes how far the new source has come. ForRequest includes that.
func (c *Cutoffs) NoteRequest(counts wire.Counts) {
	if counts.MaxTime > c.others+shardSkew.Milliseconds() {
		c.passedOthers.Store(true)
	}
}

// isScrapedAfterOthers says whether all samples of a request were scraped after the time others. The new source must
// be well past that time, and no series that has ordinary times in the log may show the opposite.
func (c *Cutoffs) isScrapedAfterOthers(r *wire.Request, hashes []uint64) bool {
	if !c.state.HoldsLog() || !c.passedOthers.Load() {
		return false
	}
	for i := range r.Series {
		s := &r.Series[i]
		if s.Counts.Samples() > 0 && s.Counts.MinTime <= c.others && c.cutoffOf(c.series.get(hashes[i])) > c.others {
			return false
		}
	}
	return true
}

// alertsOfNewSource returns the hashes of the alerts and rules in a request that the old source did not have in the end.
func (c *Cutoffs) alertsOfNewSource(r *wire.Request, hashes []uint64) (alerts map[uint64]bool) {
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
		case !isLive, n.has(isOfOther), c.cutoffOf(n) < c.rulesFrom-alertSilence.Milliseconds():
			if alerts == nil {
				alerts = make(map[uint64]bool)
			}
			alerts[hashes[i]] = true
		}
	}
	return alerts
}

// CountUnexamined returns how many samples a result of ForRequest drops of series that the log lacks.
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
