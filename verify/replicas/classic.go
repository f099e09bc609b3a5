package replicas

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
)

// A node delivers a native histogram with custom buckets as a classic histogram whenever it sends remote write 1.0. Its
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
