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
	isDue   bool    // no rule withholds it
	scrape  *choice // a sample without a target has its own choice
}

// scrapeOf returns the choice for the scrape that returned the sample at t, or nil. isExact is set if the scrape is at
// exactly t. A sample with an exporter's timestamp is attributed to the next scrape.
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

// findFills sets x.fills to the servers' samples that lie in holes of a series and may fill them. It tries the current
// server first, so that a standby supplies only what is still missing. Later rules may withhold some of these fills.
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

// isInHole reports whether sample i of v lies in a hole of the storage. at has the distances to its neighbours. scrape
// is the plan's decision on the scrape that returned it, or nil, and isExact is set if the sample has that scrape's
// timestamp. A pushed sample is in a hole unless the storage has one at almost the same time. If another server's
// scrape takes the place of this one (isCovered), the sample is in a hole only if that server is the unread one, and
// the series is missing from its stored scrape.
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
	// chooseScrapes has already found a hole for this whole scrape.
	if isExact && scrape.isChosen && min(at.before, at.after) >= scrape.interval {
		return true
	}
	return c.isHoleByDistance(v, i, at)
}

// isHoleByDistance reports whether a sample lies in a hole, judging only by the distance to its stored neighbours,
// which come from another server.
//
// An exporter that collects up to 20 s apart, and is scraped every 15 s, leaves up to 35 s between two samples of a
// healthy server. The other server may have caught a sample in between, which is not a loss.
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

// isCovered reports whether another server's scrape takes the place of this one. That server then supplies all series.
func (c *choice) isCovered() bool { return !c.isStored && !c.isChosen && c.withheld == "" }

// isCoveredAt reports whether another server's scrape takes the place of the scrape that returned the sample at t. Such
// a sample can lie in a hole only if that other server is the unread one (see replacesUnread).
func (v *version) isCoveredAt(t int64) bool {
	scrape, _ := v.scrapeOf(t)
	return scrape != nil && scrape.isCovered()
}

// replacesUnread reports whether sample i of v, a standby's, replaces a sample that is missing from a stored scrape of
// the unread server. That server's disk may have been emptied, so only the standby can still supply the series. The
// unread server's scrapes near that time must have succeeded, and the sample must lie in a hole.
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

// whyWithholdSample returns why sample i of v must not fill a hole, or "" if it may. scrape is the plan's decision on
// its scrape, or nil for an alert, a rule result or a pushed sample. Those are taken only from an authoritative server,
// unless pushed samples are wanted. A standby's scraped sample is withheld if a replica spells the buckets differently,
// or reached the target without getting this series.
func (c *comparison) whyWithholdSample(x *series, v *version, i int, scrape *choice) Kind {
	isAuthoritative := c.isAuthoritative(v.server, v.Samples[i].T)
	if v.isPushed && !isAuthoritative {
		return c.whyWithholdPushed()
	}
	if scrape == nil {
		// A standby that cannot reach half of the targets fires false alerts, and its sums are half of the real values.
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

// hasFailedForOneServer reports whether, near the time of a sample, one server failed to scrape a target that another
// server reached. A fill then replaces the `up` of the failed scrape, and the other series that describe the scrape may
// come from either server. So a hole in those series is not a fault.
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

// scrapesWithout reports whether the server other scraped the target successfully, but did not get series x. Sample i
// of v, a standby's, is then not a loss: the standby may have missed a reload, and still keep a metric that the current
// server drops. It checks the time of sample i or, if other never has the series, the times of all samples of v.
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

// place describes where a server's sample would lie among the stored timestamps.
type place struct {
	before, after int64 // the distances to its neighbours; forever if there is none
	filled        int64 // how much of the hole before it has just been filled
	// isAmongOwn is set if both neighbours are samples of the same server, so that this sample was
	// skipped between them. That proves a hole only for the current server, because federated samples
	// have the same timestamps on all servers.
	isAmongOwn bool
}

// isHole reports whether the storage is missing a sample at this place, for a series with this interval.
//
// That is certain if both neighbours come from the same authoritative server as the sample (isAmongOwn). Otherwise the
// sample needs room between its neighbours, and the whole hole, including the part already filled, must be clearly
// longer than an interval. A change of server can stretch the distance between two samples to 1.5 intervals, which is
// not a hole. A missing neighbour counts as one interval away.
func (p place) isHole(interval int64) bool {
	if p.isAmongOwn {
		return true
	}
	before, after := p.before, p.after
	if before == forever {
		before = interval
	}
	if after == forever {
		after = interval
	}
	return holes.HasRoom(before, after, interval) && holes.IsClearHole(p.filled+before+after, interval)
}

// addSamples calls accept for each sample in own whose time is not in have. It returns have merged with the times of
// the accepted samples. An accepted sample counts as a neighbour of the next one. own holds the samples of one server,
// and have the sorted times that are stored or already filled. accept gets the sample's index in own and its distances
// to its neighbours, and decides whether it fills a hole.
func addSamples(have []int64, own []Sample, accept func(i int, at place) bool) []int64 {
	all := make([]int64, 0, max(len(have), len(own)))
	next := 0 // the index in have of the neighbour after the sample
	lastOwn := int64(-forever)
	filled := int64(0)
	isNextOwn := false
	lookedUp := -1 // the value of next for which isNextOwn holds
	for i, s := range own {
		for next < len(have) && have[next] <= s.T {
			all = append(all, have[next])
			next++
			filled = 0
		}
		at := place{before: forever, after: forever, filled: filled, isAmongOwn: true}
		if len(all) > 0 {
			last := all[len(all)-1]
			at.before = s.T - last
			at.isAmongOwn = last == lastOwn
		}
		if at.before == 0 {
			lastOwn = s.T
			continue
		}
		if next < len(have) {
			at.after = have[next] - s.T
			if at.isAmongOwn && lookedUp != next {
				lookedUp = next
				isNextOwn = hasTime(own[i:], have[next])
			}
			at.isAmongOwn = at.isAmongOwn && isNextOwn
		}
		if accept(i, at) {
			all = append(all, s.T)
			filled = min(filled+at.before, forever)
			lastOwn = s.T
		}
	}
	return append(all, have[next:]...)
}

// samePush is the largest difference between the timestamps of one reading that an application pushes to two servers.
//
// Behind a load balancer, server a may get the pushes of 10:00 and 10:02, and server b those of 10:01 and 10:03. Judged
// by its own interval, neither has a hole, so each push is checked individually.
const samePush = second / 2

// isPushed reports whether a series for which no target was found counts as pushed by an application, rather than as a
// rule result or an alert. Pushed samples have no regular interval, so each is checked individually.
func (s *Site) isPushed(series *Series) bool {
	if !series.MayBePushed || series.traits().Has(holes.Rule|holes.Alert) {
		return false
	}
	// cAdvisor sets timestamps, and may overwrite labels of its target, but it keeps the job and the instance.
	return !slices.ContainsFunc(s.byInstance[series.Instance()], func(g *target) bool { return g.Job == series.Job() })
}

// whyWithholdPushed returns why a standby's pushed sample is not sent, or "" if pushed samples are wanted. A server
// lists only its current rules, so the sample may really be the result of a rule that has since been removed.
func (c *comparison) whyWithholdPushed() Kind {
	if c.view.WantsPushed {
		return ""
	}
	return Pushed
}
