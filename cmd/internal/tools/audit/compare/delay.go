package compare

import "slices"

// Delay says how much older than their scrape the timestamps of a series are, in milliseconds. CloudWatch's are ten
// minutes old, so an outage from 10:00 to 10:15 loses its samples from 09:50 to 10:05. The zero value is no delay.
type Delay struct{ Min, Max int64 }

// DelayMax is the longest delay that is recognized, and how long before its gap a loss may begin.
const DelayMax = 60 * minute

// Shift returns the timestamps that the scrapes of a period may have brought.
func (d Delay) Shift(scraped Period) Period { return Period{scraped.From - d.Max, scraped.To - d.Min} }

// Blur returns how uncertain the delay is. That is about the interval of the series.
func (d Delay) Blur() int64 { return d.Max - d.Min }

// delay is zero for a series that is pushed, or has the times of the scrapes. It may only seem delayed, having ended
// without a marker.
func (v *version) delay() Delay {
	if v.hasScrapeTimes || v.isPushed {
		return Delay{}
	}
	return v.Delay
}

// isJustScraped says whether a sample is among the newest of a delayed series with which the storage keeps up. A run
// ends a while ago to leave such samples out, but these have timestamps before that end.
func (c *comparison) isJustScraped(x *series, f *fill) bool {
	delay, storedTo := f.version.delay(), SpanOf(x.stored).To
	return delay.Max > 0 && f.T >= storedTo && storedTo+delay.Max+delay.Blur() > c.view.Now-ShardsApart
}

// cameWithLaterScrape says whether the scrape at a sample's timestamp must not keep it out. The current server may have
// that scrape, and have missed the one that brought the sample. Or this server may have started in between.
func (x *series) cameWithLaterScrape(v *version, scrape *choice) bool {
	if v.delay().Max == 0 {
		return false
	}
	if scrape == nil {
		return slices.ContainsFunc(x.versions, func(other *version) bool { return other.plan != nil })
	}
	return scrape.isCovered() || scrape.withheld == TargetEdge
}
