package compare

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Sample is a value at a time in milliseconds. The value of a native histogram is its count.
type Sample struct {
	T int64
	V float64
}

// Series is what one server, or the storage, has of a series.
type Series struct {
	Own    labels.Labels // in the server's database
	Sent   labels.Labels // as highlander logs it
	Labels labels.Labels // in the storage; empty if a rule drops the series
	// Samples are in the order of time. Only a storage may have a time twice.
	Samples []Sample
	// NaNs are the stale markers and the other samples without a value. Storages differ in which of them they show, so
	// they are not compared.
	NaNs []Sample
	// Histograms has the encoded prompb.Histogram of each sample that is one, by time. It is nil for a series of floats.
	Histograms map[int64][]byte
}

// traits returns what the server's own labels say about the series.
func (s *Series) traits() holes.Traits {
	return holes.Metric{
		Name:              s.Own.Get(model.MetricNameLabel),
		HasBucketLabel:    s.Own.Has(model.BucketLabel),
		IsNativeHistogram: s.Histograms != nil,
	}.Traits()
}

// Period is the time from From up to but not including To, in milliseconds.
type Period struct{ From, To int64 }

// Has says whether a time is in the period.
func (p Period) Has(t int64) bool { return p.From <= t && t < p.To }

// Overlaps says whether two periods have a time in common.
func (p Period) Overlaps(other Period) bool { return p.From < other.To && other.From < p.To }

// Widen returns the period with a margin on both sides.
func (p Period) Widen(margin int64) Period { return Period{p.From - margin, p.To + margin} }

const (
	second = 1000
	minute = 60 * second
	never  = math.MaxInt64 / 4 // far from every timestamp, and safe to subtract from

	usualInterval = holes.PresumedInterval // of a series that has too few samples to tell
)

// search returns the index of the first sample at or after t, and whether that is at t.
func search(samples []Sample, t int64) (int, bool) {
	return slices.BinarySearchFunc(samples, t, func(s Sample, t int64) int { return cmp.Compare(s.T, t) })
}

func hasTime(samples []Sample, t int64) bool {
	_, found := search(samples, t)
	return found
}

// Within returns the samples of a period.
func Within(samples []Sample, p Period) []Sample {
	from, _ := search(samples, p.From)
	to, _ := search(samples, p.To)
	return samples[from:max(from, to)]
}

// around returns the samples that are at most reach away from t.
func around(samples []Sample, t, reach int64) []Sample {
	return Within(samples, Period{t - reach, t + reach + 1})
}

// intervalNear returns the usual distance of the samples near an index, or 0 if there is only one sample. It is local
// because an interval can be changed. It takes the second longest distance: one may be a missed scrape, but several
// long ones are the rhythm of federated timestamps.
func intervalNear(samples []Sample, i int) int64 {
	var room [6]int64
	distances := room[:0]
	for k := max(i-2, 1); k < min(i+4, len(samples)); k++ {
		distances = append(distances, samples[k].T-samples[k-1].T)
	}
	if len(distances) == 0 {
		return 0
	}
	slices.Sort(distances)
	return distances[max(len(distances)-2, 0)]
}

func timesOf(samples []Sample) []int64 {
	times := make([]int64, len(samples))
	for i, s := range samples {
		times[i] = s.T
	}
	return slices.Compact(times)
}

// forCommonTimes calls found with the index of each sample of a whose time is in b too.
func forCommonTimes(a, b []Sample, found func(i int)) {
	for i, k := 0, 0; i < len(a) && k < len(b); {
		switch {
		case a[i].T < b[k].T:
			i++
		case a[i].T > b[k].T:
			k++
		default:
			found(i)
			i++
		}
	}
}

// SortByTime puts samples in the order that Series needs.
func SortByTime(samples []Sample) {
	slices.SortStableFunc(samples, func(a, b Sample) int { return cmp.Compare(a.T, b.T) })
}
