package replicas

import (
	"context"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// lastScrape is the newest successful scrape of a job. It is zero if all scrapes have failed.
type lastScrape struct {
	at       int64
	instance string
}

// findLastScrapes records the newest successful scrape of each job, and of the whole server. It searches back from the
// present, and stops at the first period that has any `up`, including series that a rule drops.
func (s *Server) findLastScrapes(ctx context.Context) error {
	s.lastScrapes = map[string]lastScrape{}
	for _, step := range compare.StepsAway(s.group.LocatedAt, s.group.Oldest) {
		read := s.NewRead(step, fetch.IsUp)
		read.Name = func(set labels.Labels) (compare.Series, bool) { return s.SeriesOf(set), true }
		read.Keep = func(up compare.Series) bool {
			last := s.lastScrapes[up.Job()]
			for _, scrape := range up.Samples {
				if scrape.V != 0 && scrape.T > last.at {
					last = lastScrape{scrape.T, up.Instance()}
				}
			}
			s.lastScrapes[up.Job()] = last
			s.scrapedAt = max(s.scrapedAt, last.at)
			return false
		}
		if _, err := s.Read(ctx, read); err != nil || len(s.lastScrapes) > 0 {
			return err
		}
	}
	return nil
}

// latestTime returns the newest time at which the storage can be expected to have the group. That is the time of the
// run, or just after the servers' last successful scrape if that was at least a minute earlier.
func (g *Group) latestTime() int64 {
	var last int64
	for _, s := range g.Servers {
		last = max(last, s.scrapedAt)
	}
	if last == 0 || g.LocatedAt-last < minute {
		return g.LocatedAt
	}
	return last + 1
}
