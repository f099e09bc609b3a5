package compare

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// fill is a sample of a server that lies in a hole of the storage.
type fill struct {
	Sample
	version *version
	isDue   bool    // nothing speaks against sending it
	scrape  *choice // a sample of no target has one of its own
}

// scrapeOf returns the choice about the scrape that brought a sample, or nil. A sample with a timestamp of the exporter
// came with the next scrape.
func (v *version) scrapeOf(t int64) (f *choice, isExact bool) {
	if v.plan == nil {
		return nil, false
	}
	i, isExact := search(v.plan.scrapes[v.server], t)
	if i == len(v.plan.scrapes[v.server]) {
		return nil, false
	}
	return &v.plan.choices[v.server][i], isExact
}

// findFills finds the samples that mend the holes of a series.
func (c *comparison) findFills(x *series) {
	have := timesOf(x.stored)
	for _, v := range x.versions {
		have = addSamples(have, v.Samples, func(i int, at place) bool {
			s := v.Samples[i]
			scrape, isExact := v.scrapeOf(s.T)
			if x.cameWithLaterScrape(v, scrape) {
				scrape = &choice{isChosen: true}
				isExact = false
			}
			if !c.isInHole(v, i, at, scrape, isExact) {
				return false
			}
			if kind := c.whyWithholdSample(x, v, i, scrape); kind != "" {
				c.withhold(x, v, s.T, kind, "")
				return false
			}
			if scrape == nil {
				scrape = &choice{}
			}
			if x.fills == nil {
				x.fills = make([]fill, 0, max(len(v.Samples)-len(x.stored), 1))
			}
			x.fills = append(x.fills, fill{Sample: s, version: v, scrape: scrape})
			return true
		})
	}
	byTime := func(a, b fill) int { return cmp.Compare(a.T, b.T) }
	if !slices.IsSortedFunc(x.fills, byTime) {
		slices.SortFunc(x.fills, byTime)
	}
}

// isInHole says whether the storage lacks the interval of a server's sample. scrape and isExact are those of scrapeOf.
func (c *comparison) isInHole(v *version, i int, at place, scrape *choice, isExact bool) bool {
	if v.isPushed {
		return min(at.before, at.after) > samePush
	}
	if scrape != nil && scrape.isCovered() {
		return c.replacesUnread(v, i, at)
	}
	// The current server has sent the samples before and after this one, so it has sent this one too.
	if at.isAmongOwn && c.isAuthoritative(v.server, v.Samples[i].T) {
		return true
	}
	// The hole of a whole scrape was measured for its target already.
	if isExact && scrape.isChosen && min(at.before, at.after) >= scrape.interval {
		return true
	}
	return c.isHoleByDistance(v, i, at)
}

// isHoleByDistance is for a sample whose stored neighbours are another server's.
//
// An exporter that collects up to 20 s apart, and is scraped every 15 s, leaves up to 35 s between two samples of a
// healthy server. The other server may have caught a sample in between, which is no loss.
func (c *comparison) isHoleByDistance(v *version, i int, at place) bool {
	interval := c.intervalOf(v, i)
	hasExportersTimes := v.plan != nil && !hasTime(v.plan.scrapes[v.server], v.Samples[i].T)
	// CloudWatch shows each sample for a minute. If that is two scrapes or more, a healthy server misses none.
	isSlow := hasExportersTimes && v.delay().Max > 0 && holes.IsClearHole(interval, c.intervalAt(v.plan.target, v.Samples[i].T))
	if hasExportersTimes && !isSlow && !holes.IsHole(at.filled+at.before+at.after, 2*interval) {
		return false
	}
	if at.filled > 0 && at.before == v.Samples[i].T-v.Samples[i-1].T { // a server's own samples need no room between them
		at.before = max(at.before, interval)
	}
	at.isAmongOwn = false
	return at.isHole(interval)
}

// isCovered says whether another server's scrape stands for this one. That server then supplies all series.
func (c *choice) isCovered() bool { return !c.isStored && !c.isChosen && c.withheld == "" }

// isCoveredAt says the same of the scrape that brought a sample. If such a sample lies in a hole, it replacesUnread.
func (v *version) isCoveredAt(t int64) bool {
	scrape, _ := v.scrapeOf(t)
	return scrape != nil && scrape.isCovered()
}

// replacesUnread is for a metric that was lost from the scrapes of a server whose disk has since been emptied. Only the
// standby can supply it then.
func (c *comparison) replacesUnread(v *version, i int, at place) bool {
	if len(v.plan.scrapes[c.unread]) == 0 {
		return false
	}
	t, interval := v.Samples[i].T, c.intervalOf(v, i)
	if !areAllGood(around(v.plan.scrapes[c.unread], t, interval)) {
		return false
	}
	// The standby may have seen the series begin a scrape earlier, or end a scrape later.
	hasEarlier := i > 0 && t-v.Samples[i-1].T < 2*interval
	hasLater := i+1 < len(v.Samples) && v.Samples[i+1].T-t < 2*interval
	return hasEarlier && hasLater && c.isHoleByDistance(v, i, at)
}

// whyWithholdSample returns the reason why a sample must not mend a hole, or an empty one.
func (c *comparison) whyWithholdSample(x *series, v *version, i int, scrape *choice) Kind {
	isAuthoritative := c.isAuthoritative(v.server, v.Samples[i].T)
	if v.isPushed && !isAuthoritative {
		return c.whyWithholdPushed()
	}
	if scrape == nil {
		// A standby that cannot reach half of the targets fires alerts, and computes half of each sum.
		if !isAuthoritative {
			return StandbyRules
		}
		return ""
	}
	if scrape.withheld != "" {
		return scrape.withheld
	}
	if scrape.isStored && x.isReport() && c.hasFailedForOneServer(v, i) {
		return FailedScrape
	}
	if isAuthoritative || v.plan == nil {
		return ""
	}
	for other, isReplica := range c.areReplica[v.server][:c.unread] {
		if !isReplica {
			continue
		}
		if x.isBucket() && v.plan.spellsDifferently(v.server, other) {
			return Buckets
		}
		if c.scrapesWithout(x, v, i, other) {
			return StandbySeries
		}
	}
	return ""
}

// hasFailedForOneServer says whether one server failed to scrape a target that another one reached, near the time of a sample.
// There a fill replaces the failure's `up`, and the other series that report on the scrape may be of either server.
func (c *comparison) hasFailedForOneServer(v *version, i int) bool {
	t, reach := v.Samples[i].T, 2*c.intervalOf(v, i)
	for server, scrapes := range v.plan.scrapes {
		near := around(scrapes, t, reach)
		if len(near) == 0 || areAllGood(near) {
			continue
		}
		for other, isReplica := range c.areReplica[server] {
			if isReplica && v.plan.target.isReached(other, t, reach) {
				return true
			}
		}
	}
	return false
}

// scrapesWithout is for a standby that has missed a reload, and still keeps a metric that the current server drops. It
// says whether another server reached the target and did not have the series: at the time of a sample, or,
// if it never has the series, at that of any sample.
func (c *comparison) scrapesWithout(x *series, v *version, i, other int) bool {
	interval := c.intervalOf(v, i)
	isReached := func(s Sample) bool { return v.plan.target.isReached(other, s.T, interval) }
	if !x.isOf(other) {
		return len(v.plan.scrapes[other]) > 0 && slices.ContainsFunc(v.Samples, isReached)
	}
	if !hasTime(v.plan.scrapes[v.server], v.Samples[i].T) { // the exporter's timestamps are uneven
		return false
	}
	hasIt := slices.ContainsFunc(x.versions, func(w *version) bool {
		return w.server == other && len(around(w.Samples, v.Samples[i].T, interval)) > 0
	})
	return !hasIt && isReached(v.Samples[i])
}
