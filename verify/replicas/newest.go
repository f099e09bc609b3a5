package replicas

import (
	"context"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// NewestStored returns the time of the group's newest scrape in p that the storage shows, or 0. It judges by a few
// series, preferably `up`, and also returns the latest samples that the servers have of these series.
func (g *Group) NewestStored(ctx context.Context, p compare.Period) (newest int64, scraped []compare.Series, err error) {
	for _, step := range compare.StepsAway(p.To, p.From) {
		for _, s := range g.Servers {
			some, err := s.someSeries(ctx, compare.Period{From: step.To - probeLength, To: step.To})
			if err != nil {
				return 0, nil, err
			}
			scraped = append(scraped, some...)
		}
		stored, err := g.QueryStored(ctx, fetch.Query{Period: step, IsNarrow: true}, scraped)
		for i := range stored {
			newest = max(newest, compare.SpanOf(stored[i].Samples).To-1)
		}
		if err != nil || newest > 0 {
			return newest, scraped, err
		}
	}
	return 0, scraped, nil
}
