package replicas

import (
	"context"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// rangeLabel names a bucket of a native histogram that VictoriaMetrics has split into NAME_count, NAME_sum and
// NAME_bucket.
const rangeLabel = "vmrange"

// missingHistograms returns the label sets of the exponential histograms in a list of which no sample is stored. The
// storage may have split them into several series under other names.
func missingHistograms(list, stored []compare.Series) (missing []labels.Labels) {
	samples := compare.ByLabels(stored)
	for i := range list {
		isExponential := list[i].Histograms != nil && !list[i].HasCustomBuckets
		if set := list[i].Labels; isExponential && samples[set.Hash()] == nil {
			missing = append(missing, set)
		}
	}
	return missing
}

// querySplit returns the native histograms that the storage has split into several series, with their counts as
// samples. A classic histogram of the same name also has a _count series, so a count above 0 is accepted only if a
// bucket with a vmrange label exists at that time.
func (g *Group) querySplit(ctx context.Context, q fetch.Query, histograms []labels.Labels) ([]compare.Series, error) {
	split, err := g.queryCounts(ctx, q, histograms)
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(split, splitBatch) {
		hasBucket, err := g.queryBuckets(ctx, q, compare.LabelsOf(some))
		if err != nil {
			return nil, err
		}
		for i := range some {
			key := some[i].Labels.Hash()
			some[i].Samples = slices.DeleteFunc(some[i].Samples, func(count compare.Sample) bool {
				return count.V > 0 && !hasBucket[moment{key, count.T}]
			})
		}
	}
	return slices.DeleteFunc(split, func(s compare.Series) bool { return len(s.Samples) == 0 }), nil
}

// queryCounts returns the stored _count series of native histograms, under the labels of these histograms.
func (g *Group) queryCounts(ctx context.Context, q fetch.Query, histograms []labels.Labels) ([]compare.Series, error) {
	ofCount, counts := renamed(histograms, "_count")
	return g.Storage.Query(ctx, fetch.Query{
		Form: q.Form, Period: q.Period, IsNarrow: q.IsNarrow, Series: counts,
		Name: func(set labels.Labels) (labels.Labels, bool) {
			histogram, isWanted := ofCount[g.nameOfStored(set).Hash()]
			return histogram, isWanted
		},
	})
}

// splitBatch is the number of histograms whose buckets are in memory at once.
const splitBatch = 50

// moment identifies a time in a series, which is given by its label hash.
type moment struct {
	series uint64
	time   int64
}

// queryBuckets returns, for each of the native histograms, the times at which the storage has a _bucket series of it
// with a vmrange label. VictoriaMetrics creates these series when it splits a native histogram.
func (g *Group) queryBuckets(ctx context.Context, q fetch.Query, histograms []labels.Labels) (map[moment]bool, error) {
	ofBucket, sets := renamed(histograms, "_bucket")
	histogramOf := func(bucket labels.Labels) (labels.Labels, bool) {
		histogram, isWanted := ofBucket[labels.NewBuilder(g.nameOfStored(bucket)).Del(rangeLabel).Labels().Hash()]
		return histogram, isWanted && bucket.Has(rangeLabel)
	}
	buckets, err := g.Storage.Query(ctx, fetch.Query{
		Form: q.Form, Period: q.Period, IsNarrow: q.IsNarrow, Series: sets,
		Name: func(set labels.Labels) (labels.Labels, bool) {
			_, isWanted := histogramOf(set)
			return set, isWanted
		},
	})
	hasBucket := map[moment]bool{}
	for i := range buckets {
		histogram, _ := histogramOf(buckets[i].Labels)
		key := histogram.Hash()
		for _, s := range buckets[i].Samples {
			hasBucket[moment{key, s.T}] = true
		}
	}
	return hasBucket, err
}

// renamed appends suffix to the metric name of each label set. It also returns the original sets, keyed by the hash of
// the renamed ones.
func renamed(sets []labels.Labels, suffix string) (originals map[uint64]labels.Labels, withSuffix []labels.Labels) {
	originals = map[uint64]labels.Labels{}
	for _, set := range sets {
		part := labels.NewBuilder(set).Set(model.MetricNameLabel, set.Get(model.MetricNameLabel)+suffix).Labels()
		originals[part.Hash()] = set
		withSuffix = append(withSuffix, part)
	}
	return originals, withSuffix
}
