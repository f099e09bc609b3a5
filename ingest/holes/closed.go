package holes

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Closed returns, in order, the periods that are no longer missing after a standby's samples or a refill were stored:
// scraped minus lacking.
//
// scraped has the periods in which a server scraped, and whose samples are now stored. lacking has the periods in which
// some target still misses scrapes, or a scrape misses some of its series. A closed gap is never checked again, so one
// complete series is not enough to close it, and neither is a period with nothing to compare.
func Closed(scraped, lacking []fsm.Period) (closed []fsm.Period) {
	lacking = Join(lacking, 0)
	for _, rest := range Join(scraped, 0) {
		for _, lack := range lacking {
			if lack.To < rest.From || lack.From > rest.To {
				continue
			}
			if rest.From < lack.From {
				closed = append(closed, fsm.Period{From: rest.From, To: lack.From})
			}
			rest.From = lack.To
		}
		if rest.From < rest.To {
			closed = append(closed, rest)
		}
	}
	return closed
}

// Join merges the periods that overlap or are at most distance apart. It sorts its argument in place.
func Join(periods []fsm.Period, distance int64) (joined []fsm.Period) {
	slices.SortFunc(periods, func(a, b fsm.Period) int { return cmp.Compare(a.From, b.From) })
	for _, p := range periods {
		last := len(joined) - 1
		if last < 0 || p.From-joined[last].To > distance {
			joined = append(joined, p)
			continue
		}
		joined[last].To = max(joined[last].To, p.To)
	}
	return joined
}
