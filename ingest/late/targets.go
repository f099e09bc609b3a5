package late

import (
	"cmp"
	"math"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// targets indexes the targets by the times of their `up` samples, in the log and on the standby. With thousands of
// targets, several share a millisecond.
type targets struct {
	loggedAt, standbyAt map[int64][]*target
	withoutUp           map[uint64]*target // by the hash of an address or a histogram
}

func newTargets() targets {
	return targets{loggedAt: map[int64][]*target{}, standbyAt: map[int64][]*target{}, withoutUp: map[uint64]*target{}}
}

// target has the standby's scrapes of one `up` series.
//
// Some scraped series have no `up` at their timestamps, because relabelling dropped it or the exporter sets the
// timestamps. The series with one address are then treated as a target, and so are the buckets of one histogram.
type target struct {
	scrapes      []scrape // in order of time
	id           uint64   // the hash of its `up`, or its key in withoutUp
	address, job uint64   // hashes
	lastLogged   int64    // time of the newest sample that the log has of its series before the gap; 0 if there is none
	resumed      int64    // time of its first `up` in the log after the gap; earlier than the gap's end if there is none
	step         int32    // the step of its `up`
	buckets      int32
	hasUp        bool
	isLocal      bool
}

// scrape is what the standby has of one target at one time.
type scrape struct {
	time int64
	holes.Arrival
	hasFailed   bool
	lacksSeries bool // a series is missing, although the standby sent no stale marker for it
	objection   objection
}

// newTarget returns the target for a new `up` series, whose hash is id. A lack of memory is reported later, by
// EndJudging.
func (c *Closer) newTarget(id uint64, address holes.Address) *target {
	c.memory.take(targetBytes)
	return &target{id: id, address: address.Hash(), job: xxh3.HashString(address.Job), hasUp: true, isLocal: address.IsLocal()}
}

// addScrapeTime records in scrapedAt, which is c.loggedAt or c.standbyAt, that a target was scraped at a time.
// findTargetByTime uses this to match series to targets.
func (c *Closer) addScrapeTime(scrapedAt map[int64][]*target, at int64, g *target) {
	if slices.Contains(scrapedAt[at], g) {
		return
	}
	hasRoom := c.memory.take(scrapeTimeBytes)
	if hasRoom {
		scrapedAt[at] = append(scrapedAt[at], g)
	}
}

// addUp records a scrape of the standby from its sample of `up`: its time, by which other series are matched to the
// target, and whether it failed. The target also takes the interval of its `up`.
func (c *Closer) addUp(up *series, r wire.Reading) {
	c.addScrapeTime(c.standbyAt, r.Time, up.target)
	up.target.step = up.step
	up.target.resumed = up.after.time
	sc := c.scrapeAt(up.target, r.Time)
	sc.HasUp = true
	sc.hasFailed = r.Kind != wire.Scraped
}

// search returns the index of the first scrape at or after at, and whether that scrape is exactly at that time.
func (g *target) search(at int64) (int, bool) {
	return slices.BinarySearchFunc(g.scrapes, at, func(sc scrape, at int64) int { return cmp.Compare(sc.time, at) })
}

// scrapeAt returns the scrape at a time, and adds it if it is new. The pointer is valid until the next call. If there
// is no memory, it returns a temporary scrape with an objection, so that nothing of it is stored.
func (c *Closer) scrapeAt(g *target, at int64) *scrape {
	i, isKnown := g.search(at)
	if isKnown {
		return &g.scrapes[i]
	}
	hasRoom := c.memory.take(scrapeBytes)
	if !hasRoom {
		return &scrape{time: at, objection: shardIsMissing}
	}
	g.scrapes = slices.Insert(g.scrapes, i, scrape{time: at})
	return &g.scrapes[i]
}

// findTarget returns the target from which s was scraped, or nil for an alert or the result of a rule. A series that
// matches no `up` but does not look like a rule gets a substitute target, which it shares with the other buckets of its
// histogram or else with the series of its job and instance.
func (c *Closer) findTarget(s *series) *target {
	if s.is(holes.Alert) {
		return nil
	}
	if g := c.findTargetByTime(s); g != nil || s.is(holes.Rule) {
		return g
	}
	// Not every rule has a colon in its name. Such a rule is recognised by having no target's timestamps and no
	// address.
	canTellRules := c.hasUp || c.hasAddresses
	if canTellRules && !s.hasAddress {
		return nil
	}
	key := cmp.Or(s.histogram, s.address)
	if c.withoutUp[key] == nil {
		c.memory.take(targetBytes)
		c.withoutUp[key] = &target{id: key}
	}
	return c.withoutUp[key]
}

// findTargetByTime returns the target whose `up` has the same timestamps as s, or nil. A server gives all samples of a
// scrape the same timestamp. That also distinguishes targets with the same address, such as a kubelet's three metrics
// paths.
func (c *Closer) findTargetByTime(s *series) *target {
	ofStandby := c.standbyAt[s.first]
	candidates := ofStandby
	if s.after.exists() {
		candidates = c.loggedAt[s.after.time]
	}
	for _, g := range candidates {
		if g.address == s.address && !g.isScrapedAtOtherTime(s.first, c.gap.Interval) {
			return g
		}
	}
	if !s.after.exists() {
		return nil
	}
	// With honor_labels, a series has a different address than its target. One matching timestamp may be a coincidence,
	// so the timestamps of both servers must match.
	for _, g := range candidates {
		if slices.Contains(ofStandby, g) {
			return g
		}
	}
	return nil
}

// isScrapedAtOtherTime reports whether the standby scraped the target near at, but not exactly then. A sample at that time
// therefore belongs to another target. It returns false if the `up` of that round has not arrived.
func (g *target) isScrapedAtOtherTime(at, usualInterval int64) bool {
	i, isExact := g.search(at)
	if isExact {
		return false
	}
	interval := cmp.Or(int64(g.step), usualInterval)
	neighbours := g.scrapes[max(0, i-1):min(len(g.scrapes), i+1)]
	return slices.ContainsFunc(neighbours, func(sc scrape) bool { return holes.Covers(sc.time-at, interval) })
}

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
