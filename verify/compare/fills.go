package compare

import (
	"slices"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/ingest/holes"
)

// judgeFills decides which fills of a series are to be sent, and adds findings for the others. A fill that is to be
// sent is marked as due.
func (c *comparison) judgeFills(x *series) {
	verdicts := c.view.Verdicts[x.labels.Hash()]
	for i := range x.fills {
		f := &x.fills[i]
		kind, reason := c.kindOf(x, f, verdicts)
		f.isDue = kind == Missing
		if !f.isDue {
			c.withhold(x, f.version, f.T, kind, reason)
		}
	}
}

// reportFills reports the fills of a series that no rule has withheld as Missing, and adds them to Result.Fills, per
// server and with their stale markers. It removes all other fills from x.
func (c *comparison) reportFills(x *series) {
	x.fills = slices.DeleteFunc(x.fills, func(f fill) bool { return !f.isDue })
	for _, f := range x.fills {
		c.report(Missing, f.version, f.T)
	}
	markers := c.findMarkers(x)
	for _, v := range x.versions {
		if samples := append(c.samplesToSend(x, v), markers[v]...); len(samples) > 0 {
			SortByTime(samples)
			c.result.Fills = append(c.result.Fills, Fill{v.server, v.Series, samples})
		}
	}
}

// kindOf returns why a fill must not be sent, or Missing if it is to be sent. The first rule that applies decides, and
// the caller's verdicts on the absences of the series come last.
func (c *comparison) kindOf(x *series, f *fill, verdicts []Verdict) (Kind, Reason) {
	if f.scrape.withheld != "" {
		return f.scrape.withheld, ""
	}
	if c.isJustScraped(x, f) {
		return JustScraped, ""
	}
	if c.mayBeInTransit(x, f) {
		return Waiting, ""
	}
	if c.isDeduplicated(x, f) {
		return Deduplicated, ""
	}
	for _, verdict := range verdicts {
		if verdict.Period.Has(f.T) {
			return verdict.Kind, verdict.Reason
		}
	}
	return Missing, ""
}

// samplesToSend returns the fills from one server, plus the NaN values (not stale markers) of its chosen scrapes. NaNs
// are never compared, so they are sent only along with a scrape that fills a hole.
func (c *comparison) samplesToSend(x *series, v *version) (samples []Sample) {
	for i, f := range x.fills {
		if f.version == v && c.view.Period.Has(f.T) {
			samples = append(slices.Grow(samples, len(x.fills)-i), f.Sample)
		}
	}
	if len(samples) == 0 {
		return nil
	}
	for _, nan := range v.NaNs {
		scrape, isExact := v.scrapeOf(nan.T)
		isOfChosen := isExact && scrape.isChosen && scrape.withheld == ""
		if isOfChosen && !value.IsStaleNaN(nan.V) && c.view.Period.Has(nan.T) {
			samples = append(samples, nan)
		}
	}
	return samples
}

// ShardsApart is how far the shards of a source may be from each other in sample time, in milliseconds.
const ShardsApart = 30 * second

// mayBeInTransit reports whether the missing sample f may still be in a backlog, and so may arrive without a refill.
// Each backlog period starts ShardsApart early, to allow for late shards. A series is sent in order, so if a later
// sample of it is stored, its shard is not late, and that allowance is removed. Otherwise the period is extended back
// by the series' delay, because its timestamps are older than its scrapes.
func (c *comparison) mayBeInTransit(x *series, f *fill) bool {
	hasSuccessor := SpanOf(x.stored).To > f.T
	for _, p := range c.view.Backlog {
		if hasSuccessor {
			p.From += ShardsApart
		} else {
			p.From -= f.version.delay().Max
		}
		if p.Has(f.T) {
			return true
		}
	}
	return false
}

// isDeduplicated reports whether the storage's deduplication would drop the sample if it were sent again.
//
// VictoriaMetrics with -dedup.minScrapeInterval=15s keeps the last sample of every 15 seconds. cAdvisor sets its own
// timestamps, and often has two samples in one such interval. If the setting is unknown and only a single sample of
// such a series is missing, the recommended setting (the scrape interval) is assumed.
func (c *comparison) isDeduplicated(x *series, f *fill) bool {
	if c.yieldsToMarker(x, f.T) {
		return true
	}
	next, _ := search(x.stored, f.T)
	if next == len(x.stored) {
		return false
	}
	interval := c.view.DedupInterval
	if interval == 0 {
		interval = c.presumedDedupInterval(x, f, next)
	}
	return shareInterval(f.T, x.stored[next].T, interval)
}

// yieldsToMarker reports whether deduplication drops the sample at t in favour of a stale marker. Suppose a pod is
// scraped at 10:00:05 and is gone at 10:00:20. A storage that keeps the last sample of every 30 seconds then has only
// the stale marker, and markers are not compared.
func (c *comparison) yieldsToMarker(x *series, t int64) bool {
	return slices.ContainsFunc(x.versions, func(v *version) bool {
		i, _ := search(v.NaNs, t)
		return i < len(v.NaNs) && value.IsStaleNaN(v.NaNs[i].V) && shareInterval(t, v.NaNs[i].T, c.view.DedupInterval)
	})
}

// shareInterval reports whether a and b fall into the same deduplication interval. It accepts both ends of an interval,
// because VictoriaMetrics versions differ in which end is included.
func shareInterval(a, b, interval int64) bool {
	return interval > 0 && (a/interval == b/interval || (a-1)/interval == (b-1)/interval)
}

// presumedDedupInterval guesses the storage's deduplication interval if none is known: the target's scrape interval,
// rounded to seconds. It returns 0 unless the exporter sets the timestamps, and f is its server's only sample since the
// previous stored one. next is the index of the stored sample after f.
func (c *comparison) presumedDedupInterval(x *series, f *fill, next int) int64 {
	v := f.version
	if v.plan == nil || v.hasScrapeTimes {
		return 0
	}
	between := Within(v.Samples, Period{SpanOf(x.stored[:next]).To, x.stored[next].T})
	if len(between) > 1 {
		return 0
	}
	return (c.intervalAt(v.plan.target, f.T) + second/2) / second * second
}

// reportAbsences adds an Absence for each stretch in which a series has fills and no stored sample. The caller finds
// out from these whether the series was lost, filtered out or stored under other labels.
func (c *comparison) reportAbsences(x *series) {
	for fills := x.fills; len(fills) > 0; {
		first := fills[0]
		next, _ := search(x.storedToday, first.T)
		a := Absence{
			Series: first.version.Series, Server: first.version.server, Stored: x.storedToday,
			IsStoredBefore: next > 0, IsStoredAfter: next < len(x.storedToday),
		}
		stretch := c.view.Seen
		if a.IsStoredBefore {
			stretch.From = x.storedToday[next-1].T + 1
		}
		if a.IsStoredAfter {
			stretch.To = x.storedToday[next].T
		}
		count, isJudged := 1, c.view.Period.Has(first.T)
		for ; count < len(fills) && fills[count].T < stretch.To; count++ {
			isJudged = isJudged || c.view.Period.Has(fills[count].T)
		}
		a.Lacking = Period{first.T, fills[count-1].T + 1}
		fills = fills[count:]
		if !isJudged { // all of it is in the margin
			continue
		}
		for _, v := range x.versions {
			a.Versions = append(a.Versions, v.Series)
			a.Period = a.Period.Union(SpanOf(Within(v.Samples, stretch)))
		}
		a.HasSubstitute = len(Within(x.stored, stretch)) > 0
		c.result.Absences = append(c.result.Absences, a)
	}
}

// lookback is how long a query shows a series after its last sample, unless a stale marker ends it.
const lookback = 5 * minute

// findMarkers returns the stale markers that follow fills. It adds markers that follow stored samples to Result.Ends.
//
// If 20 pods are replaced during a gap, a query shows 40 for five minutes unless the old series get stale
// markers. The marker may come from a different server than the last sample, because a server that
// restarts at that time writes none.
func (c *comparison) findMarkers(x *series) map[*version][]Sample {
	if !slices.ContainsFunc(x.versions, func(v *version) bool { return len(v.NaNs) > 0 }) {
		return nil
	}
	all := slices.Clone(x.stored)
	for _, f := range x.fills {
		all = append(all, f.Sample)
	}
	SortByTime(all)
	markers := map[*version][]Sample{}
	isEnded := map[int64]bool{} // by the time of the last sample
	for _, v := range x.versions {
		for _, marker := range v.NaNs {
			last, next, ends := c.endsSeries(x, v, all, marker)
			if !ends || isEnded[last] {
				continue
			}
			isEnded[last] = true
			switch isStored := hasTime(x.stored, last); {
			case !isStored && c.view.Period.Has(last):
				markers[v] = append(markers[v], marker)
			case isStored && c.view.Period.Has(marker.T):
				own, _ := search(v.Samples, marker.T)
				c.result.Ends = append(c.result.Ends, End{v.Series, marker, marker.T + c.intervalOf(v, own-1), next})
			}
		}
	}
	return markers
}

// endsSeries reports whether a server's NaN is a stale marker that ends the series, given all its stored and filled
// samples. It also returns the times of the samples before and after the marker. A marker must not be sent if another
// server shows that the series continued, because it would hide the series from queries.
func (c *comparison) endsSeries(x *series, v *version, all []Sample, marker Sample) (last, next int64, ends bool) {
	i, _ := search(all, marker.T)
	own, _ := search(v.Samples, marker.T)
	if !value.IsStaleNaN(marker.V) || i == 0 || own == 0 {
		return 0, 0, false
	}
	last, next = all[i-1].T, forever
	if i < len(all) {
		next = all[i].T
	}
	if marker.T-last >= lookback || holes.IsSameRound(next-marker.T, marker.T-v.Samples[own-1].T) {
		return 0, 0, false
	}
	if v.plan == nil { // an alert ends when it does so on the server that supplies it, whatever the standby says
		return last, next, c.isAuthoritative(v.server, marker.T)
	}
	// If a scrape fails on one server, the series ends only on that server. A replica that merely learns of a real end
	// later has at most edgeScrapes more samples.
	interval := c.intervalOf(v, own-1)
	later := Period{marker.T, marker.T + (edgeScrapes+1)*interval}
	for _, other := range x.versions {
		if other == v {
			continue
		}
		more := Within(other.Samples, later)
		if len(more) > edgeScrapes || len(more) > 0 && more[0].T == next {
			return 0, 0, false
		}
	}
	return last, next, true
}
