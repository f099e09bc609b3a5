package proof

import (
	"math"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Times are in milliseconds. A period does not include its end.
const (
	minute = 60_000
	hour   = 60 * minute
	// margin is how far beyond a finding or a gap unchecked series may be missing samples.
	margin = minute
)

type periods []fsm.Period

// without returns the time of ps that is in none of others, as sorted periods that do not overlap.
func (ps periods) without(others ...fsm.Period) periods {
	return holes.Closed(slices.Clone(ps), slices.Clone(others))
}

// within returns the time of ps that is also in one of others.
func (ps periods) within(others ...fsm.Period) periods { return ps.without(ps.without(others...)...) }

// widened returns ps with each period extended by margin at both ends. Series that a run did not check may be missing
// samples that far beyond a finding or a gap.
func (ps periods) widened() (wide periods) {
	for _, p := range ps {
		wide = append(wide, fsm.Period{From: p.From - margin, To: p.To + margin})
	}
	return wide
}

// enclosure returns the shortest period that contains all of ps, or the zero period if ps is empty.
func (ps periods) enclosure() (all fsm.Period) {
	for i, p := range ps {
		if i == 0 {
			all = p
		}
		all = fsm.Period{From: min(all.From, p.From), To: max(all.To, p.To)}
	}
	return all
}

// since returns the period that begins at t and never ends.
func since(t int64) fsm.Period { return fsm.Period{From: t, To: math.MaxInt64} }

func contains(outer, inner fsm.Period) bool { return outer.From <= inner.From && inner.To <= outer.To }

// distance returns the time between two periods. It is negative if they overlap.
func distance(a, b fsm.Period) int64 { return max(a.From, b.From) - min(a.To, b.To) }
