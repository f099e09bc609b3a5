package verify

import (
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Times are in milliseconds.
const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
)

func clip(p, to compare.Period) compare.Period {
	return compare.Period{From: max(p.From, to.From), To: min(p.To, to.To)}
}

func anyContains(periods []compare.Period, p compare.Period) bool {
	return slices.ContainsFunc(periods, func(other compare.Period) bool { return other.Contains(p) })
}

func convert[To, From compare.Period | fsm.Period](periods []From) (converted []To) {
	for _, p := range periods {
		converted = append(converted, To(p))
	}
	return converted
}

// join returns periods in order, and makes one of those that are at most a distance apart.
func join(periods []compare.Period, distance int64) []compare.Period {
	return convert[compare.Period](holes.Join(convert[fsm.Period](periods), distance))
}

// subtract returns the parts of periods that lie in none of the others.
func subtract(periods, others []compare.Period) []compare.Period {
	return convert[compare.Period](holes.Closed(convert[fsm.Period](periods), convert[fsm.Period](others)))
}

// stepsAway divides the time between an edge and a limit, which may be earlier, into periods of doubling length.
func stepsAway(edge, limit int64) (steps []compare.Period) {
	for length := int64(20 * minute); edge != limit; length *= 2 {
		next := min(max(limit, edge-length), edge+length)
		steps = append(steps, compare.Period{From: min(edge, next), To: max(edge, next)})
		edge = next
	}
	return steps
}

// runsOf returns the periods in which samples follow each other, with an interval more on each side.
func runsOf(samples []compare.Sample, interval int64) (runs []compare.Period) {
	for _, s := range samples {
		if last := len(runs) - 1; last >= 0 && s.T-interval <= runs[last].To {
			runs[last].To = s.T + interval
		} else {
			runs = append(runs, compare.Period{From: s.T - interval, To: s.T + interval})
		}
	}
	return runs
}
