package verify

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// splitSites returns a group for each site among the servers.
//
// Two sites may differ in an external label that names no group, and have the same host names. They look like a pair in
// which a new label has reached only one server. But of such a pair, only one version is stored at a time.
func (g *group) splitSites(ctx context.Context, p compare.Period) ([]*group, error) {
	kinds := groupBy(g.servers, func(s *server) string { return s.commonLabels().String() })
	if len(kinds) == 1 {
		return []*group{g}, nil
	}
	var sites [][]*server
	for _, look := range g.looksAt(p) {
		found, err := g.storedSideBySide(ctx, kinds, look)
		if err != nil {
			return nil, err
		}
		if len(found) > len(sites) {
			sites = found
		}
	}
	if len(sites) == 0 {
		return []*group{g}, nil
	}
	nearestSite := func(s *server) *server {
		own := &compare.Series{Labels: s.commonLabels()}
		distance := func(site []*server) int { return len(changeBetween(own, site[0].commonLabels())) }
		return slices.MinFunc(sites, func(a, b []*server) int { return distance(a) - distance(b) })[0]
	}
	var groups []*group
	for _, servers := range groupBy(g.servers, nearestSite) {
		site := *g
		site.servers = servers
		for _, s := range servers {
			s.group = &site
		}
		groups = append(groups, &site)
	}
	return groups, nil
}

// storedSideBySide returns the kinds of servers of which most series are stored in a period, beside those of another kind.
func (g *group) storedSideBySide(ctx context.Context, kinds [][]*server, p compare.Period) (sites [][]*server, err error) {
	samples := make([][]compare.Sample, len(kinds))
	for i, servers := range kinds {
		for _, s := range servers {
			own, err := s.someSeries(ctx, p)
			if err != nil {
				return nil, err
			}
			stored, err := g.queryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, own)
			if err != nil {
				return nil, err
			}
			if 2*len(stored) > len(own) {
				samples[i] = slices.MaxFunc(stored, func(a, b compare.Series) int { return len(a.Samples) - len(b.Samples) }).Samples
			}
		}
	}
	for i, servers := range kinds {
		for k := range kinds {
			if k != i && compare.AreSideBySide(samples[i], samples[k]) {
				sites = append(sites, servers)
				break
			}
		}
	}
	return sites, nil
}
