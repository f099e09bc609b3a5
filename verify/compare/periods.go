package compare

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Clip returns the part of a period that lies within another.
func Clip(p, to Period) Period {
	return Period{From: max(p.From, to.From), To: min(p.To, to.To)}
}

// AnyContains reports whether one of the periods contains all of p.
func AnyContains(periods []Period, p Period) bool {
	return slices.ContainsFunc(periods, func(other Period) bool { return other.Contains(p) })
}

// convert copies periods between this package's Period and the identical type of package fsm.
func convert[To, From Period | fsm.Period](periods []From) (converted []To) {
	for _, p := range periods {
		converted = append(converted, To(p))
	}
	return converted
}

// Join sorts periods, and merges those that are at most distance apart.
func Join(periods []Period, distance int64) []Period {
	return convert[Period](holes.Join(convert[fsm.Period](periods), distance))
}

// Subtract returns the parts of periods that lie in none of the others.
func Subtract(periods, others []Period) []Period {
	return convert[Period](holes.Closed(convert[fsm.Period](periods), convert[fsm.Period](others)))
}

// StepsAway divides the time from edge to limit into periods of doubling length. limit may be before edge. The nearest
// period comes first and is at most 20 minutes long, so a search finds something near cheaply, and something far in few
// queries.
func StepsAway(edge, limit int64) (steps []Period) {
	for length := int64(20 * minute); edge != limit; length *= 2 {
		next := min(max(limit, edge-length), edge+length)
		steps = append(steps, Period{From: min(edge, next), To: max(edge, next)})
		edge = next
	}
	return steps
}
