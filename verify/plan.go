package verify

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

// RefillMargin is how far a refill looks beyond what was found missing. Series that were not checked may be missing one
// more scrape or rule evaluation.
const RefillMargin = minute

// Plan says which periods of a group a refill reads.
type Plan struct {
	Tenant, Group string
	Servers       int  // how many of the group's servers are read
	IsPartlyRead  bool // a server that is down or was omitted may belong to the group
	Periods       []compare.Period
	Oldest        int64 // the time of the oldest sample that is known to be missing
	Estimate      int   // of the samples to send

	group   *replicas.Group
	missing []compare.Period // the holes that the comparison has found
	scraped []compare.Period // the parts of Periods in which a server has scraped, and all series were compared
	unsent  []compare.Period // the parts in which samples were left out
	// expectedStored is the number of samples that the storage has in Periods once it has all that was sent.
	expectedStored int64
}

// FindLossStart returns how far back the losses of the gaps in p may extend. Call it after comparing p. A loss begins
// before its gap if a stuck shard stopped a series early, or if timestamps lag behind their scrapes. gapsOf returns the
// missing periods of a group's gaps.
func (c *Checker) FindLossStart(p compare.Period, gapsOf func(tenant, group string) []compare.Period) int64 {
	start := p.From
	for _, g := range c.groups {
		start = min(start, cmp.Or(c.judges[g].EarliestLoss(), start))
		for _, gap := range gapsOf(g.Tenant, g.Name) {
			start = min(start, max(gap.From-RefillMargin, p.From)-g.Delay)
		}
	}
	return max(start, 0)
}

// Plan returns a plan for each group that has missing samples in report, or gaps. The report must come from this
// checker, and the gaps must overlap scope. A plan covers these periods with a margin, and for a gap also the earlier
// timestamps that delayed series have lost in it.
func (c *Checker) Plan(report *Report, scope compare.Period, gapsOf func(tenant, group string) []compare.Period) []*Plan {
	var plans []*Plan
	isSkipped := func(g *replicas.Group) bool {
		return slices.ContainsFunc(report.NotCompared, func(skipped SkippedGroup) bool { return skipped.group == g })
	}
	for i, g := range slices.DeleteFunc(slices.Clone(c.groups), isSkipped) {
		r := report.Groups[i]
		plan := &Plan{
			Tenant: g.Tenant, Group: g.Name, Servers: c.CountServers(g.ID()), IsPartlyRead: g.IsPartlyRead,
			Oldest: math.MaxInt64, Estimate: r.MissingEstimate, group: g, missing: r.missing,
		}
		var periods []compare.Period
		for _, p := range slices.Concat(r.missing, gapsOf(g.Tenant, g.Name)) {
			if p.Overlaps(scope) {
				plan.Oldest = min(plan.Oldest, max(p.From, scope.From))
				periods = append(periods, compare.Clip(p.Widen(RefillMargin), scope))
			}
		}
		for _, gap := range gapsOf(g.Tenant, g.Name) {
			periods = append(periods, compare.Clip(compare.Delay{Max: g.Delay}.Shift(gap).Widen(RefillMargin), scope))
		}
		// Reading the time between two near periods is cheaper than reading their margins.
		if plan.Periods = compare.Join(periods, compare.MarginMax); len(plan.Periods) > 0 {
			plans = append(plans, plan)
		}
	}
	return plans
}

// Awaits reports whether samples of the plan's periods may still arrive without a refill.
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

// SpanOf returns the shortest period that encloses the periods of all plans.
func SpanOf(plans []*Plan) compare.Period {
	span := compare.Period{From: math.MaxInt64}
	for _, plan := range plans {
		span.From = min(span.From, plan.Periods[0].From)
		span.To = max(span.To, plan.Periods[len(plan.Periods)-1].To)
	}
	return span
}

// Closed returns the periods of the plan that the storage now has, so that gaps in them can be closed. after is a
// report made after Refill. A period counts only if a server has scraped in it, the refill has left nothing unsent, and
// after has compared the group and shows nothing missing. The periods stay at least distance away from anything that is
// still missing, because the cluster would drop a shorter remainder from its list of gaps.
func (p *Plan) Closed(after *Report, distance int64) []compare.Period {
	if after.Skips(fsm.GroupID{Tenant: p.Tenant, Name: p.Group}) {
		return nil
	}
	var missing []compare.Period
	for _, part := range slices.Concat(p.unsent, after.missingPeriods(p.Tenant, p.Group)) {
		missing = append(missing, part.Widen(distance))
	}
	return compare.Subtract(p.scraped, missing)
}

// EstimateAll estimates how many samples the plans send across all series. Plan.Estimate counts only the series that
// match the selectors.
func (c *Checker) EstimateAll(ctx context.Context, plans []*Plan) (total int, err error) {
	for _, plan := range plans {
		checker := &Checker{options: c.options, groups: []*replicas.Group{plan.group}, judges: c.judges}
		report, err := checker.verify(ctx, Scope{Period: SpanOf([]*Plan{plan})}, nil)
		if err != nil {
			return 0, err
		}
		total += max(report.Groups[0].MissingEstimate, plan.Estimate)
	}
	return total, nil
}

// recordScraped adds the parts of a window in which a server has scraped to the plan. Only these can be closed later,
// because for any other time the servers cannot show what the storage should have.
func (p *Plan) recordScraped(w *window) {
	for _, scraped := range w.Site.Scraped() {
		if scraped = compare.Clip(scraped, w.Period); scraped.From < scraped.To {
			p.scraped = append(p.scraped, scraped)
		}
	}
}

// GapsOf returns the final gaps that concern a group at a destination. A gap that is still ongoing has no ID yet, and
// is left out.
func GapsOf(gaps []api.Gap, destination, tenant, group string) []api.Gap {
	return slices.DeleteFunc(slices.Clone(gaps), func(gap api.Gap) bool {
		return gap.ID == 0 || !gap.Concerns(api.GapChange{Tenant: tenant, Group: group, Destination: destination})
	})
}

// PeriodOf converts a period of the API, which includes its end.
func PeriodOf(p api.Period) compare.Period {
	return compare.Period{From: p.From.UnixMilli(), To: p.To.UnixMilli() + 1}
}

// refilledIn returns the periods of a gap in which the storage can only have scrapes from a refill. There are none if
// the gap consists of dropped or refused samples, because others of the same time may have been delivered.
func refilledIn(gap *api.Gap) (periods []compare.Period) {
	if gap.Destination != "" && !gap.IsOwnFault() {
		return nil
	}
	if gap.ClosedBy == fsm.ClosedByRefill {
		return []compare.Period{PeriodOf(api.Period{From: gap.From, To: gap.To})}
	}
	for _, p := range gap.Missing {
		periods = append(periods, PeriodOf(p))
	}
	return periods
}

// DescribeGaps converts a group's gaps for package absence. named is the ID of the gap that the run is about, or 0. The
// missing periods of dismissed gaps become Skipped, and are not refilled. Naming a dismissed gap overrides that.
func DescribeGaps(gaps []api.Gap, named uint64) absence.Gaps {
	described := absence.Gaps{NeedsSide: named != 0}
	var requested []compare.Period
	for i := range gaps {
		gap := &gaps[i]
		if gap.From.IsZero() { // it would reach back over all history
			continue
		}
		described.Listed = append(described.Listed, PeriodOf(api.Period{From: gap.From, To: gap.To}))
		if gap.ID == named {
			described.Named = described.Listed[len(described.Listed)-1]
		}
		described.Refilled = append(described.Refilled, refilledIn(gap)...)
		if !gap.IsDismissed() {
			continue
		}
		for _, p := range gap.Missing {
			if gap.ID == named {
				requested = append(requested, PeriodOf(p))
			} else {
				described.Skipped = append(described.Skipped, PeriodOf(p))
			}
		}
	}
	described.Skipped = compare.Subtract(described.Skipped, requested)
	return described
}
