package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
)

// This file has a histogram that servers send as classic series, with custom buckets, or both. Its distribution never
// changes, so its true quantiles are constants.

// forms is a set of the forms of a histogram.
type forms uint8

const (
	classicForm forms = 1 << iota
	customForm        // convert_classic_histograms_to_nhcb

	bothForms = classicForm | customForm // always_scrape_classic_histograms
)

func (f forms) String() string {
	return [...]string{classicForm: "classic series", customForm: "custom buckets", bothForms: "both forms"}[f]
}

const histogramName = "duration_seconds"

// Each event of a target makes so many observations up to each bound, with a sum of 1.
var (
	bucketBounds = []float64{0.01, 0.025, 0.05, 0.1, 1, math.Inf(1)}
	bucketShares = []float64{2, 6, 12, 17, 19, 20}
)

// classicPart is one of the classic series of the histogram. Its value is a multiple of the sum.
type classicPart struct {
	suffix, le string
	factor     float64
}

var classicParts = func() []classicPart {
	parts := []classicPart{{suffix: "_sum", factor: 1}, {suffix: "_count", factor: slices.Max(bucketShares)}}
	for i, bound := range bucketBounds {
		parts = append(parts, classicPart{"_bucket", labels.FormatOpenMetricsFloat(bound), bucketShares[i]})
	}
	return parts
}()

// keyFor returns the series into which a storage without custom buckets gets this part of a histogram.
func (p classicPart) keyFor(custom labels.Labels) string {
	return labels.NewBuilder(custom).Set(model.MetricNameLabel, histogramName+p.suffix).Set(model.BucketLabel, p.le).Labels().String()
}

func (p classicPart) of(custom point) point {
	if value.IsStaleNaN(custom.value) {
		return custom
	}
	return point{custom.time, custom.value * p.factor}
}

// readHistogram returns the lines of the target's histogram. Each version of the target ends one, and begins another.
func (t *target) readHistogram(at time.Duration) (lines []exposed) {
	var handler []string
	if t.versionEvery > 0 {
		handler = []string{"handler", fmt.Sprint(int(at / t.versionEvery))}
	}
	line := exposed{name: histogramName, labels: handler, kind: churn, value: t.eventsAt(at), target: t}
	if t.histogram&customForm != 0 {
		lines = append(lines, line)
	}
	if t.histogram&classicForm == 0 {
		return lines
	}
	for _, p := range classicParts {
		part := line
		part.name += p.suffix
		part.value *= p.factor
		if p.le != "" {
			part.labels = append(slices.Clip(handler), model.BucketLabel, p.le)
		}
		lines = append(lines, part)
	}
	return lines
}

// formOf returns the form of the histogram to which a metric belongs, or 0.
func formOf(name string) forms {
	switch name {
	case histogramName:
		return customForm
	case histogramName + "_bucket", histogramName + "_count", histogramName + "_sum":
		return classicForm
	}
	return 0
}

func (s *series) isNative() bool { return s.kind == native || s.form == customForm }

// histogramOf returns the sample of a native series. Its value is the sum. As in Prometheus, a stale marker has no bounds.
func histogramOf(m *sample) *histogram.Histogram {
	switch {
	case m.isMarker():
		return &histogram.Histogram{Sum: stale}
	case m.series.form == customForm:
		return customBuckets(m.value)
	}
	return &histogram.Histogram{
		Count: uint64(m.value), Sum: m.value, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{int64(m.value)},
	}
}

func customBuckets(events float64) *histogram.Histogram {
	h := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, Sum: events, CustomValues: bucketBounds[:len(bucketBounds)-1],
		PositiveSpans: []histogram.Span{{Length: uint32(len(bucketBounds))}},
	}
	var last int64
	for _, share := range bucketShares {
		inBucket := int64(events*share) - int64(h.Count)
		h.PositiveBuckets = append(h.PositiveBuckets, inBucket-last)
		h.Count += uint64(inBucket)
		last = inBucket
	}
	return h
}

// withSourcesForms puts the histogram into a storage's samples in the forms that the sources have sent, as the direct
// storage has them. That is what the checks of the sources need. checkAccounts checks what was delivered.
func (o *outcome) withSourcesForms(d database) database {
	for _, g := range o.groups {
		for key, s := range g.series {
			if s.form != 0 {
				d[key] = o.direct[key]
			}
		}
	}
	return d
}
