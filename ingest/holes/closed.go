package holes

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// Closed returns the periods that are no longer missing after a standby's samples or a refill, in order.
//
// scraped has the periods in which a server has scraped, and whose samples are now stored. lacking has those in which
// some target still lacks scrapes, or a scrape some of its series. Nobody looks at a closed gap again, so one complete
// series closes nothing, and neither does a period in which there was nothing to compare.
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

// Join sorts periods in place, and returns them with those joined that are at most distance apart.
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
