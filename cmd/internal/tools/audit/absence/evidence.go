package absence

import (
	"context"
	"slices"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
)

// evidence is what the sides of a gap show of some absences.
type evidence struct {
	sides    []*side
	isStored []map[*compare.Absence]bool // by side
	// hasLackEnded says that a series is lacking before the gap and stored after it. Then a shard was stuck or a rule has
	// changed, and what the earlier side lacks does not show that the filter of the later one held there.
	hasLackEnded bool
}

// gatherEvidence reads the servers only for the metrics of series that a side lacks.
func gatherEvidence(ctx context.Context, sides []*side, absences []*compare.Absence) (evidence, error) {
	e := evidence{sides: sides}
	for _, s := range sides {
		isStored, err := s.findStored(ctx, absences)
		if err != nil {
			return e, err
		}
		e.isStored = append(e.isStored, isStored)
	}
	lacking := slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return e.countSides(a) == len(sides) })
	for _, s := range sides {
		if err := s.survey(ctx, lacking); err != nil {
			return e, err
		}
	}
	return e, nil
}

// countSides returns on how many sides a series is stored.
func (e evidence) countSides(a *compare.Absence) (count int) {
	for _, isStored := range e.isStored {
		if isStored[a] {
			count++
		}
	}
	return count
}

// kindOf returns the verdict on an absence. together has all of its histogram, or of its series if it is part of none.
func (e evidence) kindOf(a *compare.Absence, together []*compare.Absence) compare.Kind {
	if len(e.sides) == 0 {
		return compare.Absent
	}
	for i, s := range e.sides {
		if e.isStored[i][a] {
			continue
		}
		mayBeFiltered := func(member *compare.Absence) bool { return e.mayBeFiltered(member, i, e.isStored[0][a]) }
		isStored := func(member *compare.Absence) bool { return e.isStored[i][member] }
		switch {
		case s.leavesOut(a):
			return compare.LeftOut
		case !slices.ContainsFunc(together, mayBeFiltered):
		case slices.ContainsFunc(together, isStored): // its histogram has other buckets there, and would not be whole without it
			return compare.Absent
		default:
			return compare.LeftOut
		}
	}
	// The histogram is stored beside the gap, but with other buckets.
	isKept := func(member *compare.Absence) bool { return e.countSides(member) > 0 }
	if a.Series.Own.Has(model.BucketLabel) && !isKept(a) && slices.ContainsFunc(together, isKept) {
		return compare.Absent
	}
	return compare.Missing
}

// mayBeFiltered is for a side on which a filter lets only some namespaces through. Nothing says of which kind a pod is that
// begins within the gap. One that ends there is known to pass only if the filter held before the gap too.
func (e evidence) mayBeFiltered(a *compare.Absence, side int, isStoredBefore bool) bool {
	if e.isStored[side][a] || !e.sides[side].filters(a) {
		return false
	}
	isKnown := isStoredBefore && e.sides[0].filters(a) && !e.hasLackEnded
	return !isKnown
}

// isFilteredOnBothSides says whether a series that the later side lacks is of a metric that both sides have in part.
func (e evidence) isFilteredOnBothSides(a *compare.Absence) bool {
	return len(e.sides) == 2 && !e.isStored[1][a] && e.sides[0].filters(a) && e.sides[1].filters(a)
}
