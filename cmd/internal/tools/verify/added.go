package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// addedLabels has the labels that a storage adds to every series, as Thanos does, with their values.
type addedLabels map[string]map[string]bool

const (
	lookLength = 5 * minute
	lookSeries = 20
	// thanosTenant is the label in which Thanos shows a tenant.
	thanosTenant        = "tenant_id"
	thanosDefaultTenant = "default-tenant"
)

// findInStorage looks for some series of the group, and learns which labels the storage adds to them. It looks at the
// present first, because a label that older samples have besides may be one of older rules.
func (g *group) findInStorage(ctx context.Context, p compare.Period) error {
	for _, end := range []int64{g.options.Now().UnixMilli(), p.To, p.From} {
		for _, s := range g.servers {
			if g.isInStorage {
				return nil
			}
			if err := g.lookFor(ctx, s, compare.Period{From: end - lookLength, To: end}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *group) lookFor(ctx context.Context, s *server, p compare.Period) error {
	own, err := s.someSeries(ctx, p)
	if err != nil {
		return err
	}
	stored, err := g.storage.Query(ctx, fetch.Query{
		Period: p, Series: labelsOf(own),
		Name: func(set labels.Labels) (labels.Labels, bool) { return g.nameOfStored(set), true },
	})
	if err != nil {
		return err
	}
	added, ofTenant := addedLabels{}, addedLabels{}
	for i := range own {
		for k := range stored {
			surplus, isPart := surplusOf(stored[k].Labels, own[i].Labels)
			switch {
			case isPart && len(surplus) == 0:
				g.isInStorage = true
				return nil
			case !isPart || !haveCommonTime(&own[i], &stored[k]):
			case surplus[thanosTenant] == cmp.Or(g.queryTenant, thanosDefaultTenant):
				ofTenant.add(surplus)
			default:
				added.add(surplus)
			}
		}
	}
	if len(ofTenant) > 0 { // the servers may write to other tenants too
		added = ofTenant
	}
	g.added, g.isInStorage = added, len(added) > 0
	return nil
}

// someSeries returns a few series that the server sends: `up` if it can.
func (s *server) someSeries(ctx context.Context, p compare.Period) ([]compare.Series, error) {
	list, err := s.Read(ctx, s.newRead(p, isUp))
	if err == nil && len(list) == 0 {
		var instances []string
		instances, err = s.Instances(ctx, p)
		for _, instance := range instances[:min(len(instances), lookSeries)] {
			read := s.newRead(p, labels.MustNewMatcher(labels.MatchEqual, model.InstanceLabel, instance))
			read.WeightMax = sliceWeightMax
			if list, err = s.Read(ctx, read); errors.Is(err, fetch.ErrTooMuch) {
				err = nil
			}
			if err != nil || len(list) > 0 {
				break
			}
		}
	}
	slices.SortFunc(list, func(a, b compare.Series) int { return cmp.Compare(a.Labels.Hash(), b.Labels.Hash()) })
	return list[:min(len(list), lookSeries)], err
}

func (a addedLabels) add(set map[string]string) {
	for name, value := range set {
		if a[name] == nil {
			a[name] = map[string]bool{}
		}
		a[name][value] = true
	}
}

// surplusOf returns the labels that a set has beside a part, and whether it has all of that part.
func surplusOf(set, part labels.Labels) (surplus map[string]string, isPart bool) {
	surplus, isPart = set.Map(), true
	part.Range(func(l labels.Label) {
		isPart = isPart && surplus[l.Name] == l.Value
		delete(surplus, l.Name)
	})
	return surplus, isPart
}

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

func labelsOf(list []compare.Series) []labels.Labels {
	sets := make([]labels.Labels, len(list))
	for i := range list {
		sets[i] = list[i].Labels
	}
	return sets
}
