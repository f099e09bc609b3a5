package refill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify"
	"github.com/highlander-io/highlander/verify/compare"
)

// missingIn returns the missing periods of the named gap, and of all gaps that no operator has dismissed.
func missingIn(gaps []api.Gap, named uint64) (periods []compare.Period) {
	for i := range gaps {
		if gaps[i].IsDismissed() && gaps[i].ID != named {
			continue
		}
		for _, p := range gaps[i].Missing {
			periods = append(periods, verify.PeriodOf(p))
		}
	}
	return periods
}

// closablePart returns the part of a refilled period that may be reported to the cluster as closed. It may be empty. If
// a gap extends beyond the compared period, cutsGap is set, and the rest of that gap must stay open. The cluster drops
// a very short remainder from its list, so the result is shortened until the remainder is long enough.
func closablePart(refilled, compared compare.Period, gaps []api.Gap) (closable compare.Period, cutsGap bool) {
	closable = refilled
	for i := range gaps {
		rest := shortestRemainder(gaps[i])
		for _, p := range gaps[i].Missing {
			missing := verify.PeriodOf(p)
			if !missing.Overlaps(refilled) {
				continue
			}
			if missing.From < compared.From {
				closable.From = max(closable.From, missing.From+rest)
				cutsGap = true
			}
			if missing.To > compared.To {
				closable.To = min(closable.To, missing.To-rest)
				cutsGap = true
			}
		}
	}
	return closable, cutsGap
}

// describePartlyRead says why the gaps of a group stay open although its periods were refilled.
func describePartlyRead(plan *verify.Plan, sources []string) string {
	return fmt.Sprintf("The gaps of group %s stay open: it has the sources %s, and this run has read only %s. The others may have "+
		"other targets, so name each server with --prometheus. If one cannot be read, run `highlander gap acknowledge ID`.",
		humanize.Name(plan.Group), humanize.Names(sources), humanize.Count(plan.Servers, "server"))
}

// closeGaps closes the gaps in the periods that the servers have and that the storage now returns. If a server of a
// group was not read, the group's gaps stay open, because that server may have other targets.
func (r *Run) closeGaps(ctx context.Context, plans []*verify.Plan) error {
	gaps, err := r.cluster.listGaps(ctx)
	if err != nil {
		return err
	}
	doc, err := r.cluster.readStatus(ctx)
	if err != nil {
		return err
	}
	for _, plan := range plans {
		own := verify.GapsOf(gaps, r.Destination, plan.Tenant, plan.Group)
		if plan.IsPartlyRead {
			if len(missingIn(own, r.Gap)) > 0 {
				r.Outcome.PartlyRead = append(r.Outcome.PartlyRead, fmt.Sprintf("The gaps of group %s stay open. If a server "+
					"is permanently gone, remove it from verify.prometheus, reload, and run this command again.", humanize.Name(plan.Group)))
			}
			continue
		}
		if sending := verify.GroupIn(doc, plan.Tenant, plan.Group).SendingSources(r.Now()); len(sending) > plan.Servers {
			if len(missingIn(own, r.Gap)) > 0 {
				r.Outcome.PartlyRead = append(r.Outcome.PartlyRead, describePartlyRead(plan, sending))
			}
			continue
		}
		complete := plan.Closed(r.Outcome.After, shortestRemainder(own...))
		for _, p := range compare.Subtract(complete, verify.DescribeGaps(own, r.Gap).Skipped) {
			closable, cutsGap := closablePart(compare.Clip(p, r.Period), r.Period, own)
			r.Outcome.CutsGap = r.Outcome.CutsGap || cutsGap
			if closable.From >= closable.To {
				continue
			}
			closed, err := r.cluster.closeGap(ctx, plan.Tenant, plan.Group, closable)
			if err != nil {
				return err
			}
			r.Outcome.ClosedGaps += closed
		}
	}
	return r.findInherited(ctx, gaps)
}

// findInherited records the gaps that other destinations have inherited from the gaps just closed. A gap of a group
// concerns all destinations, and a refill repairs only one, so each of the others gets a gap of its own. before is the
// list of gaps from before they were closed.
func (r *Run) findInherited(ctx context.Context, before []api.Gap) error {
	if r.Outcome.ClosedGaps == 0 {
		return nil
	}
	after, err := r.cluster.listGaps(ctx)
	r.Outcome.Inherited = slices.DeleteFunc(after, func(g api.Gap) bool {
		if g.State != api.GapOpen || g.Destination == r.Destination {
			return true
		}
		return !slices.ContainsFunc(before, func(known api.Gap) bool { return known.State == api.GapOpen && g.IsInheritedFrom(&known) })
	})
	return err
}

// shortestRemainder returns the minimum length, in milliseconds, that the remainder of any of these gaps needs to stay
// in the cluster's list.
func shortestRemainder(gaps ...api.Gap) (rest int64) {
	for i := range gaps {
		rest = max(rest, fsm.GapThreshold(int64(gaps[i].IntervalSeconds*1000))+1)
	}
	return rest
}

// withWholeGaps extends p to the end of any gap that it falls short of by at most a second, because the list of gaps
// prints times without milliseconds.
func withWholeGaps(p compare.Period, gaps []compare.Period) compare.Period {
	const second = 1000
	for _, missing := range gaps {
		if p.Overlaps(missing) && missing.To <= p.To+second {
			p.To = max(p.To, missing.To)
		}
	}
	return p
}

// PeriodAround returns the period that a refill of a gap reads. Its From is 0 if the gap's beginning is not known. It
// encloses the parts that are still missing, with a margin on both sides.
func PeriodAround(gap *api.Gap, now time.Time) compare.Period {
	var p compare.Period
	for _, missing := range gap.Missing {
		p = p.Union(verify.PeriodOf(missing))
	}
	if len(gap.Missing) == 0 { // it is closed, and is checked once more
		p = verify.PeriodOf(api.Period{From: gap.From, To: gap.To})
	}
	// The newest samples may still be in transit, and are not part of the gap.
	settled := now.UnixMilli() - 2*verify.RefillMargin
	return compare.Period{From: max(p.From-verify.RefillMargin, 0), To: max(p.To, min(p.To+verify.RefillMargin, settled))}
}
