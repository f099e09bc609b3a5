package sim

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser/posrange"

	"github.com/highlander-io/highlander/test/expect"
)

const kindFalseQuantile = "true: a histogram has a false quantile"

// trueQuantiles are those of bucketShares. Each is in another bucket.
var trueQuantiles = map[float64]float64{0.05: 0.005, 0.2: 0.0175, 0.45: 0.0375, 0.75: 0.08, 0.9: 0.55}

// checkQuantiles computes quantiles as PromQL does, from each form in which an account has all buckets of a scrape.
func (o *outcome) checkQuantiles(origins map[string][]origin) {
	for a, byTime := range o.accounts.buckets {
		var g *group
		if len(origins[a.key]) > 0 {
			g = origins[a.key][0].group
		}
		for at, b := range byTime {
			for q, want := range trueQuantiles {
				isFalse := func(got float64) bool { return math.Abs(got-want) > 1e-9 } // not for the NaN of an empty histogram
				if found := b.quantiles(q); slices.ContainsFunc(found, isFalse) {
					o.fail(kindFalseQuantile, g, momentOf(at), "%v: the quantile %v is %v, and not %v", a, q, found, want)
				}
			}
		}
	}
}

func (b buckets) quantiles(q float64) (found []float64) {
	if b.custom != nil && b.custom.Count > 0 {
		got, _ := promql.HistogramQuantile(q, b.custom, histogramName, posrange.PositionRange{})
		found = append(found, got)
	}
	for _, list := range []promql.Buckets{parseBuckets(b.classic), cumulate(parseBuckets(b.ranges))} {
		if len(list) >= len(bucketBounds) {
			got, _, _, _, _, _ := promql.BucketQuantile(q, list) //nolint:dogsled // the other results are for annotations
			found = append(found, got)
		}
	}
	return found
}

// parseBuckets reads upper bounds such as "0.1" and "1...2", and sorts the buckets.
func parseBuckets(counts map[string]float64) (list promql.Buckets) {
	for text, count := range counts {
		if _, upper, isRange := strings.Cut(text, "..."); isRange {
			text = upper
		}
		list = append(list, promql.Bucket{UpperBound: expect.Value(strconv.ParseFloat(text, 64)), Count: count})
	}
	slices.SortFunc(list, func(a, b promql.Bucket) int { return cmp.Compare(a.UpperBound, b.UpperBound) })
	return list
}

// cumulate converts VictoriaMetrics' buckets to those of Prometheus.
func cumulate(list promql.Buckets) promql.Buckets {
	total := 0.0
	for i := range list {
		total += list[i].Count
		list[i].Count = total
	}
	return append(list, promql.Bucket{UpperBound: math.Inf(1), Count: total})
}
