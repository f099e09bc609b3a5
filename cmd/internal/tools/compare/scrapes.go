package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// plan says which scrapes of a target belong in the storage.
type plan struct {
	target   *target
	scrapes  [][]Sample // by server, those in view
	fates    [][]fate   // of each of them
	series   [][]*series
	names    []map[string]bool // by server, the metrics that the target itself exposes
	spelling map[[2]int]bool   // of two servers, whether they name buckets differently
}

// fate is what a plan says about one scrape. The zero value is a scrape that another one covers.
type fate struct {
	isStored bool // at least a part of it is
	isChosen bool // it mends a hole
	withheld Kind // why it must not mend one
	interval int64
}

func (c *comparison) planOf(g *target) *plan {
	if g == nil || c.plans[g] != nil {
		return c.plans[g]
	}
	p := &plan{target: g, series: make([][]*series, c.servers), spelling: map[[2]int]bool{}}
	for _, all := range g.scrapes {
		scrapes := Within(all, c.view.Seen)
		p.scrapes = append(p.scrapes, scrapes)
		p.fates = append(p.fates, make([]fate, len(scrapes)))
		p.names = append(p.names, map[string]bool{})
	}
	c.plans[g] = p
	return p
}

func (p *plan) add(x *series, server int) {
	p.series[server] = append(p.series[server], x)
	if !x.isReport() {
		p.names[server][x.name] = true
	}
}

// chooseScrapes mends the holes of a target: with the good scrapes of the current server, then with those of the
// others, and last with the failures that no server contradicts.
func (c *comparison) chooseScrapes(p *plan) {
	p.markStored()
	have := p.storedTimes(isGood)
	for _, ofCurrent := range []bool{true, false} {
		have = c.offer(p, have, func(server int, scrape Sample) bool {
			return isGood(scrape) && (c.CurrentAt(scrape.T) == server) == ofCurrent
		})
	}
	have = append(have, p.storedTimes(func(scrape Sample) bool { return !isGood(scrape) })...)
	slices.Sort(have)
	c.offer(p, have, func(_ int, scrape Sample) bool { return !isGood(scrape) })
}

func (p *plan) markStored() {
	for server, scrapes := range p.scrapes {
		mark := func(i int) { p.fates[server][i].isStored = true }
		forCommonTimes(scrapes, p.target.witnessed(), mark)
		for _, x := range p.series[server] {
			forCommonTimes(scrapes, x.stored, mark)
		}
	}
}

func (p *plan) storedTimes(is func(Sample) bool) (times []int64) {
	for server, scrapes := range p.scrapes {
		for i, scrape := range scrapes {
			if p.fates[server][i].isStored && is(scrape) {
				times = append(times, scrape.T)
			}
		}
	}
	slices.Sort(times)
	return slices.Compact(times)
}

// offer puts scrapes into the holes among the times in have, and returns the times with theirs.
func (c *comparison) offer(p *plan, have []int64, isOffered func(server int, scrape Sample) bool) []int64 {
	for server, scrapes := range p.scrapes {
		have = addSamples(have, scrapes, func(i int, at place) bool {
			if !isOffered(server, scrapes[i]) {
				return false
			}
			f := &p.fates[server][i]
			f.interval = c.intervalAt(p.target, scrapes[i].T)
			at.isAmongOwn = at.isAmongOwn && c.decides(server, scrapes[i].T)
			if !at.isHole(f.interval) || p.makesTwice(have, server, i, at) {
				return false
			}
			f.withheld = c.whyWithholdScrape(p, server, i)
			f.isChosen = f.withheld == ""
			return f.isChosen
		})
	}
	return have
}

// whyWithholdScrape returns the reason why a scrape must not mend a hole, or an empty one.
func (c *comparison) whyWithholdScrape(p *plan, server, i int) Kind {
	scrape, interval := p.scrapes[server][i], p.fates[server][i].interval
	decides := c.decides(server, scrape.T)
	if !isGood(scrape) && !decides {
		return FailedScrape
	}
	for other, isReplica := range c.areReplica[server] {
		switch {
		case !isReplica:
		case !isGood(scrape) && areAllGood(around(p.target.scrapes[other], scrape.T, interval)):
			return FailedScrape
		case decides:
		case c.isRenamed(p, server, other, scrape.T, interval):
			return Renamed
		case isAtEdge(p.target, server, other, scrape.T, interval):
			return TargetEdge
		}
	}
	return ""
}

func areAllGood(scrapes []Sample) bool {
	return len(scrapes) > 0 && !slices.ContainsFunc(scrapes, func(s Sample) bool { return !isGood(s) })
}

// isRenamed says whether the other server had a target under other labels at a time: it lacks this one, and reaches
// one with the same instance and mostly the same metrics, which this server lacks.
func (c *comparison) isRenamed(p *plan, server, other int, t, interval int64) bool {
	if p.target.isReached(other, t, interval) {
		return false
	}
	for _, rival := range c.byInstance[p.target.instance] {
		// A reload moves the moment of a scrape, so the rival's nearest may be up to two intervals away.
		if rival == p.target || !rival.isReached(other, t, 2*interval) || rival.isShared(server, t, interval) {
			continue
		}
		if c.plans[rival] == nil || areMostlySame(p.names[server], c.plans[rival].names[other]) {
			return true
		}
	}
	return false
}

// isShared says whether a server scrapes the target both before and after t.
func (g *target) isShared(server int, t, interval int64) bool {
	reach := 2 * max(interval, intervalNear(g.scrapes[server], len(g.scrapes[server])/2))
	before, after := Period{t - reach, t}, Period{t, t + reach}
	return len(Within(g.scrapes[server], before)) > 0 && len(Within(g.scrapes[server], after)) > 0
}

// areMostlySame is true for empty sets too: a view of `up` alone cannot tell, and then withholds.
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

// isAtEdge says whether a good scrape is among the first or last of a run, and only the servers' timing makes the
// other one lack it.
func isAtEdge(g *target, server, other int, t, interval int64) bool {
	scrapes := g.scrapes[server]
	i, _ := search(scrapes, t)
	countGood := func(direction int) (n int) {
		for k := i + direction; n < edgeScrapes && k >= 0 && k < len(scrapes); k += direction {
			isNext := direction*int(scrapes[k].T-scrapes[k-direction].T) < int(2*interval)
			if !isNext || !isGood(scrapes[k]) {
				break
			}
			n++
		}
		return n
	}
	before, after := countGood(-1), countGood(1)
	if min(before, after) == edgeScrapes {
		return false
	}
	return before+after < edgeScrapes || len(around(g.scrapes[other], t, (edgeScrapes+1)*interval)) > 0
}

// isReport says whether the server itself writes the series, for each scrape.
func (x *series) isReport() bool { return x.traits.Has(holes.Up | holes.Report) }

func (x *series) isBucket() bool { return x.traits.Has(holes.Bucket) }

// spellsDifferently says whether each of two servers has buckets of the target that the other one lacks.
func (p *plan) spellsDifferently(server, other int) bool {
	differs, isKnown := p.spelling[[2]int{server, other}]
	if !isKnown {
		differs = p.hasOwnBuckets(server, other) && p.hasOwnBuckets(other, server)
		p.spelling[[2]int{server, other}] = differs
	}
	return differs
}

func (p *plan) hasOwnBuckets(server, other int) bool {
	return slices.ContainsFunc(p.series[server], func(x *series) bool {
		return x.isBucket() && p.names[other][x.name] && !x.isOf(other)
	})
}
