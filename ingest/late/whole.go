package late

import (
	"math"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// The code in this file checks whether all shards of the standby have sent their part of a scrape. A series that really
// ends has a stale marker. If a series stops without one, or never appears, its shard is late or lost.

// expectedFrom returns the time after which the standby's scrapes should contain s, judging by the log. It returns
// forever if the log gives no reason to expect s.
func (c *Closer) expectedFrom(s *series) int64 {
	switch {
	case !s.after.exists():
		return forever
	case s.wasLive: // the log has it on both sides
		return s.before.time
	case c.hasFirstEdge, s.isOfStandby(): // it has begun within the gap or later, and counts from its first sample
		return forever
	}
	// After a long outage, the log no longer has the batches before the gap. The series in its first round after the
	// gap are then assumed to have existed throughout.
	if s.after.time <= max(c.gap.To, c.resumed)+c.gap.Interval {
		return c.gap.Reach().From
	}
	return forever
}

// markScrapesWithout marks the standby's scrapes from which s is missing as incomplete (lacksSeries). These are its
// target's scrapes after s.expectedSince, usually the series' previous sample, and before until, its next one. The
// series had no stale marker, so its shard is late or lost. It does nothing for a series that cannot be expected in
// every scrape.
func (c *Closer) markScrapesWithout(s *series, until int64) {
	g := s.target
	switch {
	case g == nil, !s.after.exists():
		return
	case !g.hasUp: // with the exporter's timestamps, each series may have times of its own
		return
	case c.histograms[s.histogram].hasOtherBuckets: // the standby has it under another name
		return
	}
	first, _ := g.search(s.expectedSince + 1)
	for i := first; i < len(g.scrapes) && g.scrapes[i].time < until; i++ {
		g.scrapes[i].lacksSeries = true
	}
}

// count records a sample of the scrape. Samples counts what the target has exposed, without `up` and the scrape_…
// series, so that it can be compared with the size that the scrape reports.
func (sc *scrape) count(s *series, r wire.Reading) {
	if r.Kind != wire.Scraped {
		return
	}
	if s.is(holes.Size) && r.Value >= 0 {
		sc.Size = int32(min(r.Value, math.MaxInt32))
		sc.HasSize = true
	}
	if !s.is(holes.Up | holes.Report) {
		sc.Samples++
	}
}

// isWhole reports whether all samples of a scrape have arrived. A failed scrape always counts as whole. A target
// without `up` reports no size, so its scrape is whole if it has at least as many samples as the target has buckets.
func (g *target) isWhole(sc *scrape) bool {
	if !g.hasUp {
		return sc.Samples == 0 || sc.Samples >= g.buckets // without samples, it has the stale markers
	}
	return sc.hasFailed || sc.IsWhole(func() bool { return sc.lacksSeries })
}

// histogram records how the standby's buckets differ from the log's. Quantiles from only some of the buckets would be
// wrong.
type histogram struct {
	hasOtherBuckets bool  // as when Prometheus 2 writes le="1", and Prometheus 3 le="1.0"
	completeFrom    int64 // the time from which the standby has all buckets; forever: it lacks one
}

// hashHistogram returns a hash that all buckets of a histogram share.
func hashHistogram(labels []wire.Label) (hash uint64) {
	for _, l := range labels {
		if l.Name != "le" {
			hash += xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name))
		}
	}
	return hash
}

// addBucket records in the bucket's histogram whether the log, the standby or both have the bucket s. A bucket that
// only the standby has, or that the standby lacks, excludes the whole histogram. Otherwise the histogram is complete
// from the time at which its last bucket begins.
func (c *Closer) addBucket(s *series) {
	if s.target != nil {
		s.target.buckets++
	}
	h, isKnown := c.histograms[s.histogram]
	if !isKnown {
		c.memory.take(histogramBytes)
	}
	switch {
	case !s.after.exists() && !c.endsInGap(s):
		h.hasOtherBuckets = h.hasOtherBuckets || s.isOfStandby()
	case s.isOfStandby():
		h.completeFrom = max(h.completeFrom, s.first)
	default:
		h.completeFrom = forever
	}
	c.histograms[s.histogram] = h
}
