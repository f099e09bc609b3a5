package verify

import (
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
)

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
