package compare

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// plan says which scrapes of a target belong in the storage.
type plan struct {
	target   *target
	scrapes  [][]Sample // by server, those in view
	choices  [][]choice // of each of them
	series   [][]*series
	names    []map[string]bool // by server, the metrics that the target itself exposes
	spelling map[[2]int]bool   // of two servers, whether they name buckets differently
	// hasOwnValues is set if the servers read different counters under the same name, as when each server
	// scrapes itself.
	hasOwnValues bool
}

// choice is a plan's decision about one scrape. The zero value means that another server's scrape covers it.
type choice struct {
	isStored bool // at least a part of the scrape is stored
	isChosen bool // it fills a hole
	withheld Kind // why it must not fill a hole
	interval int64
}

// planOf returns the plan of a target, and creates an empty one on first use. It returns nil if g is nil.
func (c *comparison) planOf(g *target) *plan {
	if g == nil || c.plans[g] != nil {
		return c.plans[g]
	}
	p := &plan{target: g, series: make([][]*series, c.servers), spelling: map[[2]int]bool{}}
	for _, all := range g.scrapes {
		scrapes := Within(all, c.view.Seen)
		p.scrapes = append(p.scrapes, scrapes)
		p.choices = append(p.choices, make([]choice, len(scrapes)))
		p.names = append(p.names, map[string]bool{})
	}
	c.plans[g] = p
	return p
}

// add records that a server gets a series from the plan's target. The metrics that the server generates, such as `up`,
// are left out of names, because all targets have them.
func (p *plan) add(x *series, server int) {
	p.series[server] = append(p.series[server], x)
	if !x.isReport() {
		p.names[server][x.name] = true
	}
}

// chooseScrapes picks the scrapes that fill the holes of a target: first the current server's successful scrapes, then
// those of the other servers, and last the failed scrapes that no server contradicts.
func (c *comparison) chooseScrapes(p *plan) {
	p.markStored()
	have := p.storedTimes(isGood)
	p.hasOwnValues = c.countersDiffer(p)
	have = c.offer(p, have, func(server int, scrape Sample) bool { return isGood(scrape) && c.CurrentAt(scrape.T) == server })
	have = c.offer(p, have, func(_ int, scrape Sample) bool { return isGood(scrape) })
	have = append(have, p.storedTimes(func(scrape Sample) bool { return !isGood(scrape) })...)
	slices.Sort(have)
	c.offer(p, have, func(_ int, scrape Sample) bool { return !isGood(scrape) })
}

// markStored marks each scrape whose timestamp the storage has, in the target's `up` or in any of its series in view.
func (p *plan) markStored() {
	for server, scrapes := range p.scrapes {
		mark := func(i int) { p.choices[server][i].isStored = true }
		forCommonTimes(scrapes, p.target.stored, mark)
		for _, x := range p.series[server] {
			forCommonTimes(scrapes, x.stored, mark)
		}
	}
}

// storedTimes returns the sorted times of the stored scrapes, of all servers, whose `up` sample satisfies is.
func (p *plan) storedTimes(is func(Sample) bool) (times []int64) {
	for server, scrapes := range p.scrapes {
		for i, scrape := range scrapes {
			if p.choices[server][i].isStored && is(scrape) {
				times = append(times, scrape.T)
			}
		}
	}
	slices.Sort(times)
	return slices.Compact(times)
}

// offer tries the scrapes that isOffered selects as fills for the holes between the times in have. It marks each one
// that lies in a hole as chosen, or as withheld if a rule forbids it. It returns have merged with the times of the
// chosen scrapes.
func (c *comparison) offer(p *plan, have []int64, isOffered func(server int, scrape Sample) bool) []int64 {
	for server, scrapes := range p.scrapes[:c.unread] {
		have = addSamples(have, scrapes, func(i int, at place) bool {
			if !isOffered(server, scrapes[i]) {
				return false
			}
			f := &p.choices[server][i]
			f.interval = c.intervalAt(p.target, scrapes[i].T)
			at.isAmongOwn = at.isAmongOwn && c.isAuthoritative(server, scrapes[i].T)
			if !at.isHole(f.interval) || p.wouldStoreIntervalTwice(have, server, i, at) {
				return false
			}
			f.withheld = c.whyWithholdScrape(p, server, i, at)
			f.isChosen = f.withheld == ""
			return f.isChosen
		})
	}
	return have
}

// whyWithholdScrape returns why a scrape must not fill a hole, or "" if it may. A standby's scrape is withheld if its
// replica did not really miss it, but had the target under other labels, or saw it begin or end at a slightly different
// time.
func (c *comparison) whyWithholdScrape(p *plan, server, i int, at place) Kind {
	scrape, interval := p.scrapes[server][i], p.choices[server][i].interval
	if !isGood(scrape) {
		return c.whyWithholdFailure(p, server, scrape.T, interval)
	}
	// Suppose each server scrapes itself, and server a restarts during a gap. A scrape of b between two scrapes of a
	// would look like a counter reset and a jump.
	if p.hasOwnValues && !bordersOwnScrape(p.scrapes[server], scrape.T, at) {
		return OtherValues
	}
	if c.isAuthoritative(server, scrape.T) {
		return ""
	}
	for other, isReplica := range c.areReplica[server] {
		if !isReplica {
			continue
		}
		if c.isRenamed(p, server, other, scrape.T, interval) {
			return Renamed
		}
		if c.isAtEdge(p.target, server, other, scrape.T, interval) {
			return TargetEdge
		}
	}
	return ""
}

// whyWithholdFailure returns why a failed scrape must not fill a hole, or "" if it may. If only one server cannot reach
// a target, its up = 0 would show an outage that never happened. So a failed scrape is taken only from the current
// server, and only if no replica reached the target.
func (c *comparison) whyWithholdFailure(p *plan, server int, t, interval int64) Kind {
	if !c.isAuthoritative(server, t) {
		return FailedScrape
	}
	for other, isReplica := range c.areReplica[server] {
		if isReplica && areAllGood(around(p.target.scrapes[other], t, interval)) {
			return FailedScrape
		}
	}
	return ""
}

// bordersOwnScrape reports whether the neighbour before or after a fill at t is one of scrapes, the scrapes of the
// fill's own server. at has the distances to these neighbours. It is also true if there is no neighbour in view. Such a
// fill adds no change of server to the stored series.
func bordersOwnScrape(scrapes []Sample, t int64, at place) bool {
	if at.before == forever && at.after == forever {
		return true
	}
	return hasTime(scrapes, t-at.before) || hasTime(scrapes, t+at.after)
}

// shareWithheld applies the withheld scrapes of View.Withheld, and collects all of them in Result.Withheld. If a target
// is too large for one view, a scrape that is withheld in one part must be withheld in all parts.
func (c *comparison) shareWithheld() {
	c.result.Withheld = map[Scrape]Kind{}
	for _, p := range c.plans {
		for server, scrapes := range p.scrapes {
			for i, scrape := range scrapes {
				key, own := Scrape{p.target, server, scrape.T}, &p.choices[server][i]
				own.withheld = cmp.Or(own.withheld, c.view.Withheld[key])
				if own.withheld != "" {
					c.result.Withheld[key] = own.withheld
				}
			}
		}
	}
}

// areAllGood reports whether there is at least one scrape, and all have succeeded.
func areAllGood(scrapes []Sample) bool {
	return len(scrapes) > 0 && !slices.ContainsFunc(scrapes, func(s Sample) bool { return !isGood(s) })
}

// isRenamed reports whether the other server had the target under different labels at t, as after a relabelling change
// that has reached only one server. Storing both versions would double every sum.
//
// That is the case if the other server does not reach this target, but reaches one with the same instance and mostly
// the same metrics, which this server does not have.
func (c *comparison) isRenamed(p *plan, server, other int, t, interval int64) bool {
	if p.target.isReached(other, t, interval) {
		return false
	}
	for _, candidate := range c.byInstance[p.target.Instance] {
		// A reload shifts the scrape times, so the candidate's nearest scrape may be up to two intervals away.
		if candidate == p.target || !candidate.isReached(other, t, 2*interval) {
			continue
		}
		if candidate.isShared(server, t, interval) { // another target on the same host
			continue
		}
		areMetricsUnknown := c.plans[candidate] == nil || other == c.unread
		if areMetricsUnknown || areMostlySame(p.names[server], c.plans[candidate].names[other]) {
			return true
		}
	}
	return false
}

// isShared reports whether server has scraped g both shortly before and shortly after t. isRenamed asks this about a
// target that it has found on another server. If both servers have that target, it is a second target on the same host,
// and not a renamed one.
func (g *target) isShared(server int, t, interval int64) bool {
	reach := 2 * max(interval, intervalNear(g.scrapes[server], len(g.scrapes[server])/2))
	before, after := Period{t - reach, t}, Period{t, t + reach}
	return len(Within(g.scrapes[server], before)) > 0 && len(Within(g.scrapes[server], after)) > 0
}

// areMostlySame reports whether two sets of metric names mostly match. Empty sets match too: a view with only `up`
// cannot tell targets apart, so the scrape is withheld.
func areMostlySame(a, b map[string]bool) bool {
	common := 0
	for name := range a {
		if b[name] {
			common++
		}
	}
	return holes.HaveSameMetrics(common, max(len(a), len(b)))
}

// edgeScrapes is the number of scrapes by which servers may differ in learning that a target has come or gone.
const edgeScrapes = 2

// isAtEdge reports whether the scrape of server at t lies at the beginning or end of a target, so that the server other
// has no such scrape only because of a difference in timing.
//
// Servers see a pod's deletion at different times. If a scraped it last at 10:00:00 and b at 10:00:22, a has not missed
// that scrape. The same holds where a target begins, fails or recovers. Such a scrape is withheld, because it would
// keep the pod alive past the other server's stale marker.
func (s *Site) isAtEdge(g *target, server, other int, t, interval int64) bool {
	own := g.scrapes[server]
	reach := (edgeScrapes + 1) * interval
	// If a restarts and then b does, the scrapes of b stop although the target still exists: a has
	// scrapes before and after.
	_, continues := betweenGoodScrapes(g.scrapes[other], t)
	if continues && areAllGood(around(own, t, reach)) && s.timeline.hasPause(server, Period{t, t}.Widen(2*reach), interval) {
		return false
	}
	i, _ := search(own, t)
	before, after := countGoodInRow(own, i, -1, interval), countGoodInRow(own, i, 1, interval)
	if min(before, after) == edgeScrapes {
		return false
	}
	if before+after < edgeScrapes { // the target came and went so fast that the other server may never have seen it
		return true
	}
	return len(around(g.scrapes[other], t, reach)) > 0
}

// countGoodInRow counts the consecutive successful scrapes next to index i in one direction, up to edgeScrapes.
func countGoodInRow(scrapes []Sample, i, direction int, interval int64) int {
	for n := range edgeScrapes {
		next := i + direction
		if next < 0 || next == len(scrapes) {
			return n
		}
		distance := int64(direction) * (scrapes[next].T - scrapes[i].T)
		if distance >= 2*interval || !isGood(scrapes[next]) {
			return n
		}
		i = next
	}
	return edgeScrapes
}

// isReport reports whether the server itself generates the series for each scrape, as it does `up`.
func (x *series) isReport() bool { return x.traits.Has(holes.Up | holes.Report) }

// isBucket reports whether the series is a bucket of a classic histogram.
func (x *series) isBucket() bool { return x.traits.Has(holes.Bucket) }

// spellsDifferently reports whether each of two servers has buckets of the target that the other does not. This happens
// in a pair where Prometheus 2 writes le="1" and Prometheus 3 writes le="1.0". A histogram with both spellings gives
// wrong quantiles.
func (p *plan) spellsDifferently(server, other int) bool {
	differs, isKnown := p.spelling[[2]int{server, other}]
	if !isKnown {
		differs = p.hasOwnBuckets(server, other) && p.hasOwnBuckets(other, server)
		p.spelling[[2]int{server, other}] = differs
	}
	return differs
}

// hasOwnBuckets reports whether server has a bucket that the other server does not, although both have its metric.
func (p *plan) hasOwnBuckets(server, other int) bool {
	return slices.ContainsFunc(p.series[server], func(x *series) bool {
		return x.isBucket() && p.names[other][x.name] && !x.isOf(other)
	})
}
