package verify

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

// RefillMargin is how far a refill looks beyond what was found missing. The series that were not checked may lack a
// scrape or an evaluation more.
const RefillMargin = minute

// Plan says which periods of a group a refill reads.
type Plan struct {
	Tenant, Group string
	Servers       int // how many of the group's servers are read
	Periods       []compare.Period
	Oldest        int64 // the time of the oldest sample that is known to be missing
	Estimate      int   // of the samples to send

	group     *group
	scraped   []compare.Period // the parts of Periods in which a server has scraped
	hasAbsent bool
}

// Plan returns a plan for each group that has missing samples in a report of this checker, or gaps within the scope.
func (c *Checker) Plan(report *Report, scope compare.Period, gapsOf func(tenant, group string) []compare.Period) []*Plan {
	var plans []*Plan
	for i, g := range c.groups {
		r := report.Groups[i]
		plan := &Plan{
			Tenant: g.tenant, Group: g.name, Servers: len(g.servers), Oldest: math.MaxInt64, Estimate: r.MissingEstimate, group: g,
		}
		var periods []compare.Period
		for _, p := range slices.Concat(r.missing, gapsOf(g.tenant, g.name)) {
			if p.Overlaps(scope) {
				plan.Oldest = min(plan.Oldest, max(p.From, scope.From))
				periods = append(periods, clip(p.Widen(RefillMargin), scope))
			}
		}
		// Reading the time between two near periods is cheaper than reading their margins.
		if plan.Periods = join(periods, compare.MarginMax); len(plan.Periods) > 0 {
			plans = append(plans, plan)
		}
	}
	return plans
}

// Awaits says whether samples of the plan's periods may still arrive by themselves.
func (p *Plan) Awaits(scope Scope) bool {
	if scope.Backlog == nil {
		return false
	}
	for _, backlog := range scope.Backlog(p.Tenant, p.Group) {
		if slices.ContainsFunc(p.Periods, backlog.Overlaps) {
			return true
		}
	}
	return false
}

func clip(p, to compare.Period) compare.Period {
	return compare.Period{From: max(p.From, to.From), To: min(p.To, to.To)}
}

// join sorts periods, and makes one of those that are at most a distance apart.
func join(periods []compare.Period, distance int64) (joined []compare.Period) {
	slices.SortFunc(periods, func(a, b compare.Period) int { return cmp.Compare(a.From, b.From) })
	for _, p := range periods {
		if last := len(joined) - 1; last >= 0 && p.From-joined[last].To <= distance {
			joined[last].To = max(joined[last].To, p.To)
		} else {
			joined = append(joined, p)
		}
	}
	return joined
}

// SpanOf returns the period that encloses those of all plans.
func SpanOf(plans []*Plan) compare.Period {
	span := compare.Period{From: math.MaxInt64}
	for _, plan := range plans {
		span.From = min(span.From, plan.Periods[0].From)
		span.To = max(span.To, plan.Periods[len(plan.Periods)-1].To)
	}
	return span
}

// Refilled returns, after Refill, the periods of which all was sent. Those in which no server has scraped are not among
// them, and none is if series were left out.
func (p *Plan) Refilled() []compare.Period {
	if p.hasAbsent {
		return nil
	}
	return join(p.scraped, 0)
}

func (p *Plan) noteScraped(w *window) {
	for _, scraped := range w.site.Scraped() {
		if scraped = clip(scraped, w.period); scraped.From < scraped.To {
			p.scraped = append(p.scraped, scraped)
		}
	}
}
