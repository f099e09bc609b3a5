package compare

import "slices"

// Delay is how far the timestamps of a series lag behind its scrapes, in milliseconds. CloudWatch timestamps are ten
// minutes old, so an outage from 10:00 to 10:15 loses the samples from 09:50 to 10:05. The zero value means no delay.
type Delay struct{ Min, Max int64 }

// DelayMax is the longest delay that is recognized, and how long before its gap a loss may begin.
const DelayMax = 60 * minute

// Shift returns the range of timestamps that the scrapes in a period may have returned.
func (d Delay) Shift(scraped Period) Period { return Period{scraped.From - d.Max, scraped.To - d.Min} }

// Blur returns how uncertain the delay is. That is about the interval of the series.
func (d Delay) Blur() int64 { return d.Max - d.Min }

// delay returns the delay of the series. It is zero for a series that is pushed or has the timestamps of its scrapes,
// which can only seem delayed because it ended without a stale marker.
func (v *version) delay() Delay {
	if v.hasScrapeTimes || v.isPushed {
		return Delay{}
	}
	return v.Delay
}

// isJustScraped reports whether f, a sample of a delayed series, was probably scraped so recently that it is still in
// transit. Such a sample is neither a fault nor sent. A run ends its period in the past to exclude samples in transit,
// but a delayed sample can still have a timestamp within that period. f counts as just scraped if it is newer than all
// stored samples, and the newest stored sample is no older than the delay explains.
func (c *comparison) isJustScraped(x *series, f *fill) bool {
	delay, storedTo := f.version.delay(), SpanOf(x.stored).To
	return delay.Max > 0 && f.T >= storedTo && storedTo+delay.Max+delay.Blur() > c.view.Now-ShardsApart
}

// cameWithLaterScrape reports whether to ignore the plan's decision on scrape when judging a delayed sample of v.
// scrape is the first scrape at or after the sample's timestamp, or nil, but the sample really came with a later
// scrape. So it does not matter if another server covers scrape, because that server may have missed the later one. Nor
// does it matter if scrape is withheld at the target's edge, or does not exist, because this server may have started in
// between.
func (x *series) cameWithLaterScrape(v *version, scrape *choice) bool {
	if v.delay().Max == 0 {
		return false
	}
	if scrape == nil {
		return slices.ContainsFunc(x.versions, func(other *version) bool { return other.plan != nil })
	}
	return scrape.isCovered() || scrape.withheld == TargetEdge
}
