package payload

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
)

// classicSeries collects the classic series of one native histogram.
type classicSeries struct {
	native  labels.Labels
	history history
	builder *labels.Builder
	list    []prompb.TimeSeries
	numbers map[classicName]int // positions in list
}

type classicName struct{ metric, le string }

// toClassic returns the series that are sent instead of native, as Prometheus' convert_nhcb_to_classic does. A stale
// marker, a sample of another type and a change of bounds each end the classic series that are no longer continued.
// What is not converted stays in a series with the native labels.
func toClassic(native *prompb.TimeSeries, h history) ([]prompb.TimeSeries, error) {
	var scratch labels.ScratchBuilder
	c := classicSeries{
		native: native.ToLabels(&scratch, nil), history: h, builder: labels.NewBuilder(labels.EmptyLabels()),
		numbers: map[classicName]int{},
	}
	rest := prompb.TimeSeries{Labels: native.Labels}
	for _, s := range native.Samples {
		isReplaced, err := c.addOther(s.Timestamp, s.Value)
		if err != nil {
			return nil, err
		}
		if !isReplaced {
			rest.Samples = append(rest.Samples, s)
		}
	}
	for i := range native.Histograms {
		isReplaced, err := c.addHistogram(&native.Histograms[i])
		if err != nil {
			return nil, err
		}
		if !isReplaced {
			rest.Histograms = append(rest.Histograms, native.Histograms[i])
		}
	}
	hasOtherType := len(rest.Samples)+len(rest.Histograms) > 0
	for _, e := range native.Exemplars {
		if hasOtherType || !c.addExemplar(e, native.Histograms) {
			rest.Exemplars = append(rest.Exemplars, e)
		}
	}
	if len(native.Samples) > 0 { // a marker that came as a float may lie between two histograms
		for _, s := range c.list {
			slices.SortStableFunc(s.Samples, func(a, b prompb.Sample) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
		}
	}
	if hasOtherType || len(rest.Exemplars) > 0 {
		c.list = append(c.list, rest)
	}
	return c.list, nil
}

// addHistogram converts a histogram, and reports whether the classic series replace it.
func (c *classicSeries) addHistogram(h *prompb.Histogram) (isReplaced bool, err error) {
	switch {
	case !histogram.IsCustomBucketsSchema(h.Schema):
		return c.addOther(h.Timestamp, h.Sum)
	case h.IsFloatHistogram():
		err = histogram.ConvertNHCBToClassic(h.ToFloatHistogram(), c.native, c.builder, c.adderAt(h.Timestamp))
	default:
		err = histogram.ConvertNHCBToClassic(h.ToIntHistogram(), c.native, c.builder, c.adderAt(h.Timestamp))
	}
	for _, bound := range c.history.before(h.Timestamp).bounds {
		if _, continues := slices.BinarySearch(h.CustomValues, bound); !continues {
			s := c.bucket(bound)
			s.Samples = append(s.Samples, prompb.Sample{Timestamp: h.Timestamp, Value: math.Float64frombits(value.StaleNaN)})
		}
	}
	return true, err
}

// addOther ends the classic series at a sample without custom buckets. They replace it only if it is a stale marker.
func (c *classicSeries) addOther(ms int64, v float64) (isReplaced bool, err error) {
	last := c.history.before(ms)
	if !last.isClassic {
		return false, nil
	}
	end := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, CustomValues: last.bounds, Sum: math.Float64frombits(value.StaleNaN),
	}
	return value.IsStaleNaN(v), histogram.ConvertNHCBToClassic(end, c.native, c.builder, c.adderAt(ms))
}

// addExemplar gives an exemplar to the bucket that contains its value. It returns false if the bounds are unknown.
func (c *classicSeries) addExemplar(e prompb.Exemplar, beside []prompb.Histogram) bool {
	layout := c.history.before(math.MaxInt64)
	if !layout.isClassic {
		layout = c.history.before(e.Timestamp + 1)
	}
	for i := range beside {
		if h := &beside[i]; histogram.IsCustomBucketsSchema(h.Schema) && !value.IsStaleNaN(h.Sum) {
			layout = change{isClassic: true, bounds: h.CustomValues}
		}
	}
	if !layout.isClassic {
		return false
	}
	bound := math.Inf(1)
	if n := slices.IndexFunc(layout.bounds, func(b float64) bool { return e.Value <= b }); n >= 0 {
		bound = layout.bounds[n]
	}
	s := c.bucket(bound)
	s.Exemplars = append(s.Exemplars, e)
	return true
}

func (c *classicSeries) adderAt(ms int64) func(labels.Labels, float64) error {
	return func(name labels.Labels, v float64) error {
		s := c.seriesOf(name)
		s.Samples = append(s.Samples, prompb.Sample{Timestamp: ms, Value: v})
		return nil
	}
}

func (c *classicSeries) bucket(bound float64) *prompb.TimeSeries {
	c.builder.Reset(c.native)
	c.builder.Set(model.MetricNameLabel, c.native.Get(model.MetricNameLabel)+"_bucket")
	c.builder.Set(model.BucketLabel, labels.FormatOpenMetricsFloat(bound))
	return c.seriesOf(c.builder.Labels())
}

// seriesOf finds or adds a classic series. The result is valid until the next call.
func (c *classicSeries) seriesOf(name labels.Labels) *prompb.TimeSeries {
	key := classicName{name.Get(model.MetricNameLabel), name.Get(model.BucketLabel)}
	n, isKnown := c.numbers[key]
	if !isKnown {
		n = len(c.list)
		c.numbers[key] = n
		c.list = append(c.list, prompb.TimeSeries{Labels: prompb.FromLabels(name, make([]prompb.Label, 0, name.Len()))})
	}
	return &c.list[n]
}
