package compare

import (
	"cmp"
	"slices"

	"github.com/prometheus/prometheus/model/value"
)

// fill is a sample of a server that lies in a hole of the storage.
type fill struct {
	Sample
	version *version
	scrape  *fate // a sample of no target has one of its own
}

// scrapeOf returns the fate of the scrape that brought a sample, or nil. A sample with a timestamp of the exporter
// came with the next scrape.
func (v *version) scrapeOf(t int64) (f *fate, isExact bool) {
	if v.plan == nil {
		return nil, false
	}
	i, isExact := search(v.plan.scrapes[v.server], t)
	if i == len(v.plan.scrapes[v.server]) {
		return nil, false
	}
	return &v.plan.fates[v.server][i], isExact
}

// findFills finds the samples that mend the holes of a series.
func (c *comparison) findFills(x *series) {
	have := timesOf(x.stored)
	for _, v := range x.versions {
		have = addSamples(have, v.Samples, func(i int, at place) bool {
			s := v.Samples[i]
			scrape, isExact := v.scrapeOf(s.T)
			if scrape != nil && !scrape.isStored && !scrape.isChosen && scrape.withheld == "" {
				return false
			}
			decides := c.decides(v.server, s.T)
			at.isAmongOwn = at.isAmongOwn && decides
			// The neighbours of a chosen scrape are no nearer in one series than in the whole target.
			isKnownHole := at.isAmongOwn || isExact && scrape.isChosen && min(at.before, at.after) >= scrape.interval
			if !isKnownHole && !at.isHole(c.intervalOf(v, i)) {
				return false
			}
			if kind := c.whyWithholdSample(x, v, i, scrape, decides); kind != "" {
				c.note(kind, v, s.T)
				return false
			}
			if scrape == nil {
				scrape = &fate{}
			}
			if x.fills == nil {
				x.fills = make([]fill, 0, max(len(v.Samples)-len(x.stored), 1))
			}
			x.fills = append(x.fills, fill{s, v, scrape})
			return true
		})
	}
	byTime := func(a, b fill) int { return cmp.Compare(a.T, b.T) }
	if !slices.IsSortedFunc(x.fills, byTime) {
		slices.SortFunc(x.fills, byTime)
	}
}

// whyWithholdSample returns the reason why a sample must not mend a hole, or an empty one.
func (c *comparison) whyWithholdSample(x *series, v *version, i int, scrape *fate, decides bool) Kind {
	switch {
	case scrape != nil && scrape.withheld != "":
		return scrape.withheld
	case scrape != nil && scrape.isStored && x.isReport() && c.isDisputed(v, i):
		return FailedScrape
	case decides:
		return ""
	case scrape == nil:
		return StandbyRules
	}
	for other, isReplica := range c.areReplica[v.server] {
		switch {
		case !isReplica:
		case x.isBucket() && v.plan.spellsDifferently(v.server, other):
			return Buckets
		case c.goesWithout(x, v, i, other):
			return StandbySeries
		}
	}
	return ""
}

// isDisputed says whether one server failed to scrape a target that another one reached, near the time of a sample.
// There a fill replaces the failure's `up`, and the other series that report on the scrape may be of either server.
func (c *comparison) isDisputed(v *version, i int) bool {
	t, reach := v.Samples[i].T, 2*c.intervalOf(v, i)
	for server, scrapes := range v.plan.scrapes {
		near := around(scrapes, t, reach)
		for other, isReplica := range c.areReplica[server] {
			if isReplica && len(near) > 0 && !areAllGood(near) && v.plan.target.isReached(other, t, reach) {
				return true
			}
		}
	}
	return false
}

// goesWithout says whether another server reached the target and did not have the series: at the time of a sample, or,
// if it never has the series, at that of any sample.
func (c *comparison) goesWithout(x *series, v *version, i, other int) bool {
	interval := c.intervalOf(v, i)
	isReached := func(s Sample) bool { return v.plan.target.isReached(other, s.T, interval) }
	if !x.isOf(other) {
		return len(v.plan.scrapes[other]) > 0 && slices.ContainsFunc(v.Samples, isReached)
	}
	hasIt := slices.ContainsFunc(x.versions, func(w *version) bool {
		return w.server == other && len(around(w.Samples, v.Samples[i].T, interval)) > 0
	})
	return !hasIt && isReached(v.Samples[i])
}

// reportFills turns the fills of a series into findings, and into the samples to send.
func (c *comparison) reportFills(x *series) {
	if len(x.fills) == 0 {
		return
	}
	absentUntil := c.absentUntil(x)
	for _, v := range x.versions {
		var samples []Sample
		for _, f := range x.fills {
			if f.version != v || !c.view.Period.Has(f.T) {
				continue
			}
			kind := Missing
			switch {
			case f.scrape.withheld != "":
				kind = f.scrape.withheld
			case c.mayBeOnItsWay(x, f.T):
				kind = Waiting
			case f.T < absentUntil:
				kind = Absent
			default:
				if samples == nil {
					samples = make([]Sample, 0, len(x.fills))
				}
				samples = append(samples, f.Sample)
			}
			c.note(kind, v, f.T)
		}
		if len(samples) > 0 {
			c.result.Fills = append(c.result.Fills, Fill{v.server, v.Series, c.withNaNs(x, v, samples)})
		}
	}
}

// ShardsApart is how far the shards of a source may be from each other in sample time, in milliseconds.
const ShardsApart = 30 * second

// mayBeOnItsWay says whether a sample that the storage lacks may be in a backlog. Each series is sent in order, so no
// shard is late with a sample whose successor is stored.
func (c *comparison) mayBeOnItsWay(x *series, t int64) bool {
	isPassed := len(x.stored) > 0 && x.stored[len(x.stored)-1].T > t
	return slices.ContainsFunc(c.view.Backlog, func(p Period) bool {
		return p.Has(t) && (!isPassed || t >= p.From+ShardsApart)
	})
}

// absentUntil returns the time before which a series is absent rather than missing.
func (c *comparison) absentUntil(x *series) int64 {
	first := int64(never)
	if len(x.stored) > 0 {
		first = x.stored[0].T
	}
	isAbsent, isKnown := c.memory.recall(x.labels)
	if !isKnown {
		without := 0
		for _, f := range x.fills {
			if f.T >= first || without == evidenceMin {
				break
			}
			if c.isScrapeComplete(f) {
				without++
			}
		}
		isAbsent = without == evidenceMin
	}
	c.memory.keep(x.labels, isAbsent && first == never)
	if !isAbsent || c.view.AreRulesUnchanged {
		return -never
	}
	return first
}

// isScrapeComplete says whether the storage seems to have all that was sent with a sample. Only `up` shows that where
// it is sent, because a refill sends it last and may have been interrupted.
func (c *comparison) isScrapeComplete(f fill) bool {
	switch p := f.version.plan; {
	case p == nil:
		return c.timeline.hasStored(f.T-c.interval, f.T) && c.timeline.hasStored(f.T, f.T+c.interval)
	case p.target.isSent:
		return hasTime(p.target.stored, f.T) || hasTime(p.target.foreign, f.T)
	}
	return f.scrape.isStored
}

// withNaNs adds to the fills of a version the NaNs of its chosen scrapes, and the stale markers that end it.
func (c *comparison) withNaNs(x *series, v *version, fills []Sample) []Sample {
	all := fills
	for _, nan := range v.NaNs {
		scrape, isExact := v.scrapeOf(nan.T)
		isDue := isExact && scrape.isChosen && scrape.withheld == "" && c.view.Period.Has(nan.T)
		if value.IsStaleNaN(nan.V) {
			isDue = c.endsWith(x, v, fills, nan.T)
		}
		if isDue {
			all = append(all, nan)
		}
	}
	if len(all) > len(fills) {
		SortByTime(all)
	}
	return all
}

// endsWith says whether a stale marker follows a fill, and no other server goes on with the series.
func (c *comparison) endsWith(x *series, v *version, fills []Sample, marker int64) bool {
	i, _ := search(v.Samples, marker)
	if i == 0 || !hasTime(fills, v.Samples[i-1].T) {
		return false
	}
	after := Period{v.Samples[i-1].T + 1, marker + c.intervalOf(v, i-1)/2}
	isFilled := slices.ContainsFunc(x.fills, func(f fill) bool { return after.Has(f.T) })
	return !isFilled && len(Within(x.stored, after)) == 0
}
