package replicas

import (
	"context"
	"maps"
	"slices"
	"sync"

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

// A node delivers a native histogram with custom buckets as a classic histogram to some storages. Its
// configuration does not show when that was, so either form counts as stored. A refill sends the native form, and the
// node converts it as it does live samples, after the destination's rules have seen its native name.

// withCustomBuckets returns the label sets of the native histograms with custom buckets in a list.
func withCustomBuckets(list []compare.Series) (sets []labels.Labels) {
	for i := range list {
		if list[i].HasCustomBuckets && !list[i].Labels.IsEmpty() {
			sets = append(sets, list[i].Labels)
		}
	}
	return sets
}

// joinForms adds the samples of classic histograms to the stored series with the same labels, or appends them. A time
// that both forms have counts once.
func joinForms(stored, classic []compare.Series) []compare.Series {
	if len(classic) == 0 {
		return stored
	}
	index := map[uint64]int{}
	for i := range stored {
		index[stored[i].Labels.Hash()] = i
	}
	for _, series := range classic {
		i, isNative := index[series.Labels.Hash()]
		if !isNative {
			stored = append(stored, series)
			continue
		}
		native := stored[i].Samples
		stored[i].Samples = slices.Concat(native, slices.DeleteFunc(series.Samples, func(s compare.Sample) bool {
			return len(compare.Within(native, compare.Period{From: s.T, To: s.T + 1})) > 0
		}))
		compare.SortByTime(stored[i].Samples)
	}
	return stored
}

// convertedMax bounds the number of metrics that a report names.
const convertedMax = 1000

// convertedMetrics collects the native histograms that a server sends as classic ones, with convert_nhcb_to_classic.
// They are stored as series that no server has, so they are neither checked nor refilled.
type convertedMetrics struct {
	mu    sync.Mutex
	names map[string]bool
}

// add records the metric of a native histogram that a read has skipped because the server sends it as a classic
// histogram. It keeps at most convertedMax names.
func (c *convertedMetrics) add(series *compare.Series) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names == nil {
		c.names = map[string]bool{}
	}
	if len(c.names) < convertedMax {
		c.names[series.Metric()] = true
	}
}

// list returns the names of the native histograms that the server sends as classic ones, in no order.
func (c *convertedMetrics) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.names))
}

// ConvertedHistograms returns the sorted names of the metrics that reads have skipped because a server converts them.
// With convert_nhcb_to_classic, the storage has classic series that no server has, so they cannot be compared.
func (g *Group) ConvertedHistograms() (names []string) {
	for _, s := range g.Servers {
		names = append(names, s.converted.list()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
