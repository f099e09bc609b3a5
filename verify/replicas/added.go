package replicas

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// addedLabels has the labels that a storage adds to every series, as Thanos does, with their values.
type addedLabels map[string]map[string]bool

const (
	probeLength    = 5 * minute
	probeSeries    = 20
	probeWeightMax = 200_000
	// thanosTenant is the label in which Thanos shows a tenant.
	thanosTenant        = "tenant_id"
	thanosDefaultTenant = "default-tenant"
	thanosHeader        = "THANOS-TENANT"
)

// probePeriods returns the periods in which to look for the group in the storage. The present comes first, because an
// extra label on older samples may come from older rules.
func (g *Group) probePeriods(p compare.Period) (probes []compare.Period) {
	for _, end := range []int64{g.latestTime(), p.To, p.From} {
		probes = append(probes, compare.Period{From: end - probeLength, To: end})
	}
	return probes
}

// storedCopy is a series that the storage returns for a server's series.
type storedCopy struct {
	samples    []compare.Sample
	added      map[string]string
	hasReplica bool // it has kept the replica label
}

// findInStorage looks for some series of the group. It learns which labels the storage adds to them, and restricts all
// later queries to the storage's own copy.
func (g *Group) findInStorage(ctx context.Context, p compare.Period) error {
	hasSidecars, err := g.Storage.HasSidecars(ctx)
	if err != nil {
		return err
	}
	var only []*labels.Matcher
	defer func() { g.Storage.Only = only }()
	probes := g.probePeriods(p)
	g.StoredIn = probes[0]
	for _, probe := range probes {
		var copies []storedCopy
		for _, s := range g.Servers {
			found, err := g.findCopies(ctx, s, probe)
			if err != nil {
				return err
			}
			copies = append(copies, found...)
		}
		if len(copies) == 0 && !hasSidecars {
			continue
		}
		if copies, only = g.ownCopies(copies, hasSidecars); len(copies) > 0 {
			g.learnFrom(copies)
			return nil
		}
	}
	return nil
}

// findCopies queries the storage for a few series of a server. It returns each stored series that has all labels of one
// of them, with the labels that it has in addition. One series may have several copies, as in several tenants.
func (g *Group) findCopies(ctx context.Context, s *Server, p compare.Period) (copies []storedCopy, err error) {
	own, err := s.someSeries(ctx, p)
	if err != nil {
		return nil, err
	}
	stored, err := g.Storage.Query(ctx, fetch.Query{Period: p, Series: compare.LabelsOf(own), IsNarrow: true})
	for k := range stored {
		name := g.nameOfStored(stored[k].Labels)
		for i := range own {
			added, isPart := compare.SurplusOf(name, own[i].Labels)
			// Another site may have the same series with one more label, but not with the same timestamps.
			isOnlyLongerName := len(added) > 0 && added[thanosTenant] == "" && !haveCommonTime(&own[i], &stored[k])
			if isPart && !isOnlyLongerName {
				copies = append(copies, storedCopy{stored[k].Samples, added, name.Len() < stored[k].Labels.Len()})
			}
		}
	}
	return copies, err
}

// ownCopies returns the copies that were really written to the storage, and matchers that exclude all others from later
// queries, or nil if there is nothing to exclude.
//
// A Thanos Querier also returns other tenants and, through sidecars, the servers' own databases. Comparing the servers
// with their own databases would show no gaps. A written copy is recognized by the tenant label that Thanos' receivers
// add, or else by having no replica label.
func (g *Group) ownCopies(copies []storedCopy, hasSidecars bool) ([]storedCopy, []*labels.Matcher) {
	keep := func(is func(storedCopy) bool) []storedCopy {
		return slices.DeleteFunc(slices.Clone(copies), func(c storedCopy) bool { return !is(c) })
	}
	ofTenants := keep(func(c storedCopy) bool { return c.added[thanosTenant] != "" })
	labelled := keep(func(c storedCopy) bool { return len(c.added) > 0 })
	if hasSidecars && len(ofTenants) == 0 && len(labelled) > 0 { // the receivers have another name for the tenant's label
		name := slices.Min(slices.Collect(maps.Keys(labelled[0].added)))
		return labelled, []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, name, "")}
	}
	if hasSidecars || len(ofTenants) > 0 {
		tenant := g.thanosTenantAmong(ofTenants)
		return keep(func(c storedCopy) bool { return c.added[thanosTenant] == tenant }), []*labels.Matcher{fetch.OneOf(thanosTenant, tenant)}
	}
	// A series that still has its replica label has not come through a node.
	written := keep(func(c storedCopy) bool { return !c.hasReplica })
	isOfServer := func(c storedCopy) bool {
		if len(written) == 0 {
			return g.options.Node != nil
		}
		return c.hasReplica && compare.AreSideBySide(written[0].samples, c.samples)
	}
	if !slices.ContainsFunc(copies, isOfServer) {
		return copies, nil
	}
	var only []*labels.Matcher
	for _, name := range g.replica {
		only = append(only, fetch.OneOf(name, ""))
	}
	return written, only
}

// thanosTenantAmong returns the Thanos tenant that has the group's samples, judging by the tenant labels of copies.
// That is normally the queried tenant. It is Thanos' default tenant if no tenant is queried, or if the copies are in
// the default tenant instead, and the tenant is sent in X-Scope-OrgID, which Thanos ignores by default.
func (g *Group) thanosTenantAmong(copies []storedCopy) string {
	has := map[string]bool{}
	for _, c := range copies {
		has[c.added[thanosTenant]] = true
	}
	switch wanted := g.QueryTenant.Name; {
	case wanted == "" && len(has) == 1: // the default tenant may have any name
		return copies[0].added[thanosTenant]
	case wanted == "":
		return thanosDefaultTenant
	case has[wanted] || !has[thanosDefaultTenant]:
		return wanted
	case strings.EqualFold(g.QueryTenant.Header, "X-Scope-OrgID"): // Thanos ignores this header unless it is told otherwise
		return thanosDefaultTenant
	default:
		return wanted
	}
}

// learnFrom treats the copies with the fewest added labels as the group's own; the others have arrived by another path.
// From these it records which labels the storage adds, and when the group is stored (StoredIn). A tenant label reveals
// Thanos, which may return each sample from several receivers (IsReplicated). If Thanos has also kept the replica
// label, it stores every server's samples (KeepsReplicas).
func (g *Group) learnFrom(copies []storedCopy) {
	fewest := slices.MinFunc(copies, func(a, b storedCopy) int { return len(a.added) - len(b.added) })
	g.IsInStorage = true
	g.Storage.IsReplicated = fewest.added[thanosTenant] != ""
	g.added = addedLabels{}
	g.StoredIn = compare.Period{}
	for _, c := range copies {
		if len(c.added) == len(fewest.added) {
			g.added.add(c.added)
			g.StoredIn = g.StoredIn.Union(compare.SpanOf(c.samples))
			g.KeepsReplicas = g.KeepsReplicas || c.hasReplica && g.Storage.IsReplicated
		}
	}
	g.StoredIn.From += g.StoredIn.Length() / 4 // if the labels have just changed, the old ones have ended by then
}

// someSeries returns a few series that the server sends, preferably `up`. If it sends no `up`, they come from the first
// instance that has any. They serve to look for the group in the storage.
func (s *Server) someSeries(ctx context.Context, p compare.Period) ([]compare.Series, error) {
	list, err := s.Read(ctx, s.NewRead(p, fetch.IsUp))
	if err == nil && len(list) == 0 {
		var instances []string
		instances, err = s.LabelValues(ctx, model.InstanceLabel, p)
		for _, instance := range instances[:min(len(instances), probeSeries)] {
			read := s.NewRead(p, labels.MustNewMatcher(labels.MatchEqual, model.InstanceLabel, instance))
			read.WeightMax = probeWeightMax
			if list, err = s.Read(ctx, read); errors.Is(err, fetch.ErrTooMuch) {
				err = nil
			}
			if err != nil || len(list) > 0 {
				break
			}
		}
	}
	slices.SortFunc(list, func(a, b compare.Series) int { return cmp.Compare(a.Labels.Hash(), b.Labels.Hash()) })
	return list[:min(len(list), probeSeries)], err
}

// add records the names and values in set as labels that the storage adds.
func (a addedLabels) add(set map[string]string) {
	for name, value := range set {
		if a[name] == nil {
			a[name] = map[string]bool{}
		}
		a[name][value] = true
	}
}

// haveCommonTime reports whether two series have a sample with the same timestamp.
func haveCommonTime(a, b *compare.Series) bool {
	for i, k := 0, 0; i < len(a.Samples) && k < len(b.Samples); {
		switch cmp.Compare(a.Samples[i].T, b.Samples[k].T) {
		case 0:
			return true
		case -1:
			i++
		default:
			k++
		}
	}
	return false
}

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
