package absence

import (
	"context"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// boundLabels tell the buckets of a classic histogram apart, and the quantiles of a summary. Prometheus 2 keeps an
// exporter's spelling of their values, and Prometheus 3 writes le="1.0" for le="1".
var boundLabels = []string{model.BucketLabel, model.QuantileLabel}

// reviseBucketsOfUnread revises the findings for buckets that are missing from the stored scrapes of a server that can
// no longer be read (IsOfUnread). If the storage has such a bucket with another spelling of its bound, nothing is lost.
// Otherwise the finding is changed to a kind that counts as a fault, but is not refilled.
//
// Suppose a shard of server a is stuck and loses some buckets, and then the disk of a is emptied. The buckets on server
// b come from other scrapes, and cannot complete the histogram.
func reviseBucketsOfUnread(ctx context.Context, reader Reader, findings []compare.Finding) error {
	var buckets []compare.Series
	var span compare.Period
	for _, f := range findings {
		if f.IsOfUnread && hasBound(f.Series) {
			buckets = append(buckets, *f.Series)
			span = span.Union(f.Period)
		}
	}
	stored, err := querySpellings(ctx, reader, buckets, span)
	if err != nil {
		return err
	}
	for i, f := range findings {
		if f.IsOfUnread && !stored.hasOther(f.Series) {
			findings[i].Kind = compare.MissingUnderOtherLabels
			findings[i].Reason = compare.BucketOfLostDisk
		}
	}
	return nil
}

// hasBound reports whether a series is a bucket of a classic histogram or a quantile of a summary.
func hasBound(s *compare.Series) bool { return slices.ContainsFunc(boundLabels, s.Labels.Has) }

// spellings has the hashes of stored buckets, by hashInAnySpelling.
type spellings map[uint64][]uint64

// querySpellings returns the stored buckets, in any of the periods, of the histograms that buckets belong to.
func querySpellings(
	ctx context.Context, reader Reader, buckets []compare.Series, periods ...compare.Period,
) (spellings, error) {
	var histograms []compare.Series
	for i := range buckets {
		set := labels.NewBuilder(buckets[i].Labels).Del(boundLabels...).Labels()
		histograms = append(histograms, compare.Series{Own: buckets[i].Own, Labels: set})
	}
	found := spellings{}
	for _, p := range periods {
		q := fetch.Query{Form: fetch.Last, Period: p, IsNarrow: true}
		stored, err := reader.QueryStored(ctx, q, histograms, boundLabels...)
		if err != nil {
			return nil, err
		}
		for i := range stored {
			key := hashInAnySpelling(stored[i].Labels)
			found[key] = append(found[key], stored[i].Labels.Hash())
		}
	}
	return found, nil
}

// has reports whether the bucket is stored with exactly its own spelling of the bound.
func (s spellings) has(bucket *compare.Series) bool {
	return slices.Contains(s[hashInAnySpelling(bucket.Labels)], bucket.Labels.Hash())
}

// hasOther reports whether the bucket is stored with another spelling of its bound, such as le="1" for le="1.0".
func (s spellings) hasOther(bucket *compare.Series) bool {
	isOther := func(stored uint64) bool { return stored != bucket.Labels.Hash() }
	return slices.ContainsFunc(s[hashInAnySpelling(bucket.Labels)], isOther)
}

// hashInAnySpelling returns the same hash for series that differ only in how their bound is written.
func hashInAnySpelling(set labels.Labels) uint64 { return spellAsPrometheus3(set).Hash() }

// spellAsPrometheus3 returns set with its bound written as Prometheus 3 writes it, such as le="1.0" for le="1".
func spellAsPrometheus3(set labels.Labels) labels.Labels {
	b := labels.NewBuilder(set)
	for _, name := range boundLabels {
		if bound, err := strconv.ParseFloat(set.Get(name), 64); err == nil {
			b.Set(name, labels.FormatOpenMetricsFloat(bound))
		}
	}
	return b.Labels()
}
