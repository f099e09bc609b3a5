package compare

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Sample is a value at a time in milliseconds. The value of a native histogram is its count.
type Sample struct {
	T int64
	V float64
}

// Series is one series as a server or the storage has it.
type Series struct {
	Own    labels.Labels // in the server's database
	Sent   labels.Labels // as highlander logs it
	Labels labels.Labels // in the storage; empty if a rule drops the series
	// Samples are sorted by time. Only a storage may have duplicate timestamps.
	Samples []Sample
	// NaNs are the stale markers and the other samples without a value. Storages differ in which of them they show, so
	// they are not compared.
	NaNs []Sample
	// Histograms holds the encoded prompb.Histogram of each native histogram sample, by time. It is nil
	// for a series of floats.
	Histograms map[int64][]byte
	// HasCustomBuckets is set if some of those have custom buckets. A node may deliver them as classic histograms.
	HasCustomBuckets bool
	// MayBePushed is set if the server accepts pushed samples, and has no rule that records this metric.
	MayBePushed bool
	// MayBeDroppedByMode is set if the server has a stateless mode, and does not show whether that drops the series.
	MayBeDroppedByMode bool
	Delay              Delay

	isScraped bool // a comparison has found its target
}

// Job returns the job of a server's series.
func (s *Series) Job() string { return s.Own.Get(model.JobLabel) }

// Instance returns the instance of a server's series.
func (s *Series) Instance() string { return s.Own.Get(model.InstanceLabel) }

// Metric returns the metric name of a server's series.
func (s *Series) Metric() string { return s.Own.Get(model.MetricNameLabel) }

// IsUp reports whether a server's series is an `up`.
func (s *Series) IsUp() bool { return s.Metric() == "up" }

// JobMetric is a metric of a job.
type JobMetric struct{ Job, Metric string }

// JobMetric returns the job and the name of a server's series.
func (s *Series) JobMetric() JobMetric { return JobMetric{s.Job(), s.Metric()} }

// Interval returns the usual time between two samples.
func (s *Series) Interval() int64 {
	return cmp.Or(intervalNear(s.Samples, len(s.Samples)/2), usualInterval)
}

// traits returns what the server's own labels say about the series.
func (s *Series) traits() holes.Traits {
	name := s.Metric()
	if s.isScraped { // then a colon, as in vllm:prompt_tokens_total, does not make it a rule
		name = strings.ReplaceAll(name, ":", "_")
	}
	return holes.Metric{
		Name:              name,
		HasBucketLabel:    s.Own.Has(model.BucketLabel),
		IsNativeHistogram: s.Histograms != nil,
	}.Traits()
}

// Period is the time from From up to but not including To, in milliseconds.
type Period struct{ From, To int64 }

// Has reports whether a time is in the period.
func (p Period) Has(t int64) bool { return p.From <= t && t < p.To }

// Overlaps reports whether two periods have a time in common.
func (p Period) Overlaps(other Period) bool { return p.From < other.To && other.From < p.To }

// Contains reports whether all of another period is in this one.
func (p Period) Contains(other Period) bool { return p.From <= other.From && other.To <= p.To }

// Length returns the length of the period in milliseconds.
func (p Period) Length() int64 { return p.To - p.From }

// Union returns the shortest period that contains both. A zero period is ignored.
func (p Period) Union(other Period) Period {
	if p == (Period{}) || other == (Period{}) {
		return cmp.Or(p, other)
	}
	return Period{min(p.From, other.From), max(p.To, other.To)}
}

// SpanOf returns the period from the first sample to the last, or the zero value.
func SpanOf(samples []Sample) Period {
	if len(samples) == 0 {
		return Period{}
	}
	return Period{samples[0].T, samples[len(samples)-1].T + 1}
}

// Widen returns the period with a margin on both sides.
func (p Period) Widen(margin int64) Period { return Period{p.From - margin, p.To + margin} }

const (
	second  = 1000
	minute  = 60 * second
	forever = math.MaxInt64 / 4 // far from every timestamp, and safe to subtract from

	usualInterval = holes.PresumedInterval // of a series that has too few samples to tell
)

// search returns the index of the first sample at or after t, and whether that is at t.
func search(samples []Sample, t int64) (int, bool) {
	// This runs several times per sample, and the callbacks of slices.BinarySearchFunc would cost more
	// than the search itself.
	low, high := 0, len(samples)
	for low < high {
		if middle := (low + high) / 2; samples[middle].T < t {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, low < len(samples) && samples[low].T == t
}

// indexOf returns the index of the server's sample with the time and, up to rounding, the value of the stored sample s,
// or -1.
func indexOf(samples []Sample, s Sample) int {
	i, found := search(samples, s.T)
	if !found || isLower(s.V, samples[i].V) || isLower(samples[i].V, s.V) {
		return -1
	}
	return i
}

// hasTime reports whether sorted samples include one at exactly t.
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

// intervalNear returns the usual time between the samples near index i, or 0 if there is only one sample. It looks only
// nearby, because the interval can change. It uses the second longest distance: a single long one may be a missed
// scrape, but several long ones are normal for federated timestamps.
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

// timesOf returns the distinct timestamps of sorted samples.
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
	for i := 1; i < len(samples); i++ {
		if samples[i].T < samples[i-1].T { // they are nearly always in order
			slices.SortStableFunc(samples, func(a, b Sample) int { return cmp.Compare(a.T, b.T) })
			return
		}
	}
}

// shortestDistance returns the shortest time between two samples, but at most limit.
func shortestDistance(samples []Sample, limit int64) int64 {
	for i := 1; i < len(samples); i++ {
		limit = min(limit, samples[i].T-samples[i-1].T)
	}
	return limit
}

// Delay is how far the timestamps of a series lag behind its scrapes, in milliseconds. CloudWatch timestamps are ten
// minutes old, so an outage from 10:00 to 10:15 loses the samples from 09:50 to 10:05. The zero value means no delay.
type Delay struct{ Min, Max int64 }

// DelayMax is the longest delay that is recognized, and how long before its gap a loss may begin.
const DelayMax = 60 * minute

// Shift returns the range of timestamps that the scrapes in a period may have returned.
func (d Delay) Shift(scraped Period) Period { return Period{scraped.From - d.Max, scraped.To - d.Min} }

// Blur returns how uncertain the delay is. That is about the interval of the series.
func (d Delay) Blur() int64 { return d.Max - d.Min }

// delay returns the delay of the series. It is zero for a series that is pushed or has the timestamps of its scrapes,
// which can only seem delayed because it ended without a stale marker.
func (v *version) delay() Delay {
	if v.hasScrapeTimes || v.isPushed {
		return Delay{}
	}
	return v.Delay
}

// isJustScraped reports whether f, a sample of a delayed series, was probably scraped so recently that it is still in
// transit. Such a sample is neither a fault nor sent. A run ends its period in the past to exclude samples in transit,
// but a delayed sample can still have a timestamp within that period. f counts as just scraped if it is newer than all
// stored samples, and the newest stored sample is no older than the delay explains.
func (c *comparison) isJustScraped(x *series, f *fill) bool {
	delay, storedTo := f.version.delay(), SpanOf(x.stored).To
	return delay.Max > 0 && f.T >= storedTo && storedTo+delay.Max+delay.Blur() > c.view.Now-ShardsApart
}

// cameWithLaterScrape reports whether to ignore the plan's decision on scrape when judging a delayed sample of v.
// scrape is the first scrape at or after the sample's timestamp, or nil, but the sample really came with a later
// scrape. So it does not matter if another server covers scrape, because that server may have missed the later one. Nor
// does it matter if scrape is withheld at the target's edge, or does not exist, because this server may have started in
// between.
func (x *series) cameWithLaterScrape(v *version, scrape *choice) bool {
	if v.delay().Max == 0 {
		return false
	}
	if scrape == nil {
		return slices.ContainsFunc(x.versions, func(other *version) bool { return other.plan != nil })
	}
	return scrape.isCovered() || scrape.withheld == TargetEdge
}

// ByLabels returns the samples of each series by the hash of its Labels.
func ByLabels(list []Series) map[uint64][]Sample {
	samples := make(map[uint64][]Sample, len(list))
	for i := range list {
		samples[list[i].Labels.Hash()] = list[i].Samples
	}
	return samples
}

// GroupBy splits a list into groups with the same key, preserving the order.
func GroupBy[T any, K comparable](list []T, keyOf func(T) K) (parts [][]T) {
	index := map[K]int{}
	for _, element := range list {
		key := keyOf(element)
		if _, isKnown := index[key]; !isKnown {
			index[key] = len(parts)
			parts = append(parts, nil)
		}
		parts[index[key]] = append(parts[index[key]], element)
	}
	return parts
}

// SurplusOf returns the labels of set whose names are not in part, and whether set contains all labels of part.
func SurplusOf(set, part labels.Labels) (surplus map[string]string, isPart bool) {
	surplus, isPart = set.Map(), true
	part.Range(func(l labels.Label) {
		isPart = isPart && surplus[l.Name] == l.Value
		delete(surplus, l.Name)
	})
	return surplus, isPart
}

// LabelsOf returns the labels that series have in the storage.
func LabelsOf(list []Series) []labels.Labels {
	sets := make([]labels.Labels, len(list))
	for i := range list {
		sets[i] = list[i].Labels
	}
	return sets
}
