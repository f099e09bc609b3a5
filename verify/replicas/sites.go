package replicas

import (
	"context"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// splitSites returns a group for each site among the servers, or just g if they are all replicas. A server whose labels
// are not stored joins the site with the most similar labels.
//
// Two sites may have the same host names, and differ only in an external label that is not a group label. They look
// like a pair in which a new label has reached only one server. The difference is that only one server of a pair is
// stored at a time, whereas two sites are stored at the same time.
func (g *Group) splitSites(ctx context.Context, p compare.Period) ([]*Group, error) {
	kinds := compare.GroupBy(g.Servers, func(s *Server) string { return s.commonLabels().String() })
	if len(kinds) == 1 {
		return []*Group{g}, nil
	}
	var sites [][]*Server
	for _, probe := range g.probePeriods(p) {
		found, err := g.storedSideBySide(ctx, kinds, probe)
		if err != nil {
			return nil, err
		}
		if len(found) > len(sites) {
			sites = found
		}
	}
	if len(sites) == 0 {
		return []*Group{g}, nil
	}
	nearestSite := func(s *Server) *Server {
		distance := func(site []*Server) int { return countDiffering(s.commonLabels(), site[0].commonLabels()) }
		return slices.MinFunc(sites, func(a, b []*Server) int { return distance(a) - distance(b) })[0]
	}
	var groups []*Group
	for _, servers := range compare.GroupBy(g.Servers, nearestSite) {
		site := *g
		site.Servers = servers
		for _, s := range servers {
			s.group = &site
		}
		groups = append(groups, &site)
	}
	return groups, nil
}

// storedSideBySide finds separate sites among kinds, which are sets of servers with the same common labels. It returns
// each kind whose series are stored in p at the same time as another kind's. That rules out replicas, of which only one
// is stored at a time. It checks a few series of each server, and most of them must be stored.
func (g *Group) storedSideBySide(ctx context.Context, kinds [][]*Server, p compare.Period) (sites [][]*Server, err error) {
	samples := make([][]compare.Sample, len(kinds))
	for i, servers := range kinds {
		for _, s := range servers {
			own, err := s.someSeries(ctx, p)
			if err != nil {
				return nil, err
			}
			stored, err := g.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, own)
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

// countDiffering returns the number of labels in which two sets differ.
func countDiffering(a, b labels.Labels) (count int) {
	for _, values := range fetch.ValuesOf([]labels.Labels{a, b}) {
		count += len(values) - 1
	}
	return count
}
