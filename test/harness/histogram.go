package harness

import (
	"math"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/history"
)

const histogramName = "numbered_seconds"

// numberedHistogram returns a histogram whose sum is value. All its classic series grow with value, and differ.
func numberedHistogram(value float64) *histogram.FloatHistogram {
	return &histogram.FloatHistogram{
		Schema: histogram.CustomBucketsSchema, CustomValues: []float64{0.25, 10},
		PositiveSpans: []histogram.Span{{Length: 3}}, PositiveBuckets: []float64{2 * value, value, 4 * value},
		Count: 7 * value, Sum: value,
	}
}

// Samples returns the point as a storage records it. A histogram is recorded as its classic series, so the checks of
// package history apply to each bucket, in whichever form it travels.
func (p Point) Samples() (samples []history.Sample) {
	for _, part := range p.classic() {
		samples = append(samples, part.Sample())
	}
	return samples
}

// classic returns the classic series of a histogram, or else the point itself.
func (p Point) classic() (parts []Point) {
	h := p.Histogram
	if h == nil {
		return []Point{p}
	}
	for _, bound := range append(slices.Clone(h.CustomValues), math.Inf(1)) {
		count := 0.0
		for it := h.PositiveBucketIterator(); it.Next() && it.At().Upper <= bound; {
			count += it.At().Count
		}
		parts = append(parts, p.part("_bucket", count, Label{Name: "le", Value: labels.FormatOpenMetricsFloat(bound)}))
	}
	return append(parts, p.part("_count", h.Count), p.part("_sum", h.Sum))
}

// part returns a float with the time and labels of a histogram, a suffix for its name, and further labels.
func (p Point) part(suffix string, value float64, more ...Label) Point {
	all := slices.Concat(p.Labels, more)
	all[slices.IndexFunc(all, func(l Label) bool { return l.Name == "__name__" })].Value += suffix
	slices.SortFunc(all, func(a, b Label) int { return strings.Compare(a.Name, b.Name) })
	return Point{Labels: all, Time: p.Time, Value: value}
}

// HistogramPart returns the suffix of a sample of a Source's histogram: "_bucket", "_count" or "_sum". For other
// samples it returns "".
func HistogramPart(s history.Sample) string {
	rest, isPart := strings.CutPrefix(s.Series, `__name__="`+histogramName)
	if !isPart {
		return ""
	}
	suffix, _, _ := strings.Cut(rest, `"`)
	return suffix
}

func countHistograms(points []Point) (n int) {
	for _, p := range points {
		if p.Histogram != nil {
			n++
		}
	}
	return n
}
