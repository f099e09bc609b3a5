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
	// hasOwnValues says that the servers read different counters under one name, as when each scrapes itself.
	hasOwnValues bool
}

// choice is what a plan says about one scrape. The zero value is a scrape that another one covers.
type choice struct {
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
		p.choices = append(p.choices, make([]choice, len(scrapes)))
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
	p.hasOwnValues = c.countersDiffer(p)
	have = c.offer(p, have, func(server int, scrape Sample) bool { return isGood(scrape) && c.CurrentAt(scrape.T) == server })
	have = c.offer(p, have, func(_ int, scrape Sample) bool { return isGood(scrape) })
	have = append(have, p.storedTimes(func(scrape Sample) bool { return !isGood(scrape) })...)
	slices.Sort(have)
	c.offer(p, have, func(_ int, scrape Sample) bool { return !isGood(scrape) })
}

func (p *plan) markStored() {
	for server, scrapes := range p.scrapes {
		mark := func(i int) { p.choices[server][i].isStored = true }
		forCommonTimes(scrapes, p.target.stored, mark)
		for _, x := range p.series[server] {
			forCommonTimes(scrapes, x.stored, mark)
		}
	}
}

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

// offer puts scrapes into the holes among the times in have, and returns the times with theirs.
func (c *comparison) offer(p *plan, have []int64, isOffered func(server int, scrape Sample) bool) []int64 {
	for server, scrapes := range p.scrapes[:c.unread] {
		have = addSamples(have, scrapes, func(i int, at place) bool {
			if !isOffered(server, scrapes[i]) {
				return false
			}
			f := &p.choices[server][i]
			f.interval = c.intervalAt(p.target, scrapes[i].T)
			at.isAmongOwn = at.isAmongOwn && c.isAuthoritative(server, scrapes[i].T)
			if !at.isHole(f.interval) || p.makesTwice(have, server, i, at) {
				return false
			}
			f.withheld = c.whyWithholdScrape(p, server, i, at)
			f.isChosen = f.withheld == ""
			return f.isChosen
		})
	}
	return have
}

// whyWithholdScrape returns the reason why a scrape must not mend a hole, or an empty one.
func (c *comparison) whyWithholdScrape(p *plan, server, i int, at place) Kind {
	scrape, interval := p.scrapes[server][i], p.choices[server][i].interval
	if !isGood(scrape) {
		return c.whyWithholdFailure(p, server, scrape.T, interval)
	}
	// Each server scrapes itself, and a restarts within a gap. A scrape of b between two of a would be a reset and a jump.
	if p.hasOwnValues && !continuesOwn(p.scrapes[server], scrape.T, at) {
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

// whyWithholdFailure is for a server that alone cannot reach a target. Its up = 0 would claim an outage that there never
// was. So a failure is taken only from the current server, and only if no replica has reached the target.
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

// continuesOwn says whether a hole has a scrape of this server at one of its edges, or has no edge in view.
func continuesOwn(scrapes []Sample, t int64, at place) bool {
	if at.before == never && at.after == never {
		return true
	}
	return hasTime(scrapes, t-at.before) || hasTime(scrapes, t+at.after)
}

// shareWithheld is for a target that is too large for one view. What one part of a scrape forbids holds for all parts.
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

func areAllGood(scrapes []Sample) bool {
	return len(scrapes) > 0 && !slices.ContainsFunc(scrapes, func(s Sample) bool { return !isGood(s) })
}

// isRenamed is for a change of relabelling that has reached only one server. Storing both versions would double every
// sum. It says whether the other server had the target under other labels at a time: it lacks this one, and reaches
// one with the same instance and mostly the same metrics, which this server lacks.
func (c *comparison) isRenamed(p *plan, server, other int, t, interval int64) bool {
	if p.target.isReached(other, t, interval) {
		return false
	}
	for _, candidate := range c.byInstance[p.target.Instance] {
		// A reload moves the moment of a scrape, so the candidate's nearest may be up to two intervals away.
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

// isAtEdge says whether only the servers' timing makes the other one lack a good scrape.
//
// Servers see a pod's deletion at different times. If a scraped it last at 10:00:00 and b at 10:00:22, a has not missed
// that scrape. The same holds where a target begins, fails or recovers.
func (s *Site) isAtEdge(g *target, server, other int, t, interval int64) bool {
	own := g.scrapes[server]
	reach := (edgeScrapes + 1) * interval
	// If a restarts, and then b, the scrapes of b end although the target goes on: a has it before and after.
	_, goesOn := betweenGoodScrapes(g.scrapes[other], t)
	if goesOn && areAllGood(around(own, t, reach)) && s.timeline.hasPause(server, Period{t, t}.Widen(2*reach), interval) {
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

// countGoodInRow counts the good scrapes that follow an index in one direction without a break, up to edgeScrapes.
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

// isReport says whether the server itself writes the series, for each scrape.
func (x *series) isReport() bool { return x.traits.Has(holes.Up | holes.Report) }

func (x *series) isBucket() bool { return x.traits.Has(holes.Bucket) }

// spellsDifferently is for a pair in which Prometheus 2 writes le="1" and Prometheus 3 le="1.0". A histogram with both
// has false quantiles. It says whether each of two servers has buckets of the target that the other one lacks.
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
