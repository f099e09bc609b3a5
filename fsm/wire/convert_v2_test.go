package wire_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestToV2WritesOnlySeriesThatVersion2Allows(t *testing.T) {
	named := func(name string) []prompb.Label { return []prompb.Label{{Name: "__name__", Value: name}} }
	exemplars := []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace", Value: "t"}}, Value: 7, Timestamp: 1}}
	custom := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, CustomValues: []float64{1}, Count: 1, Sum: 1,
		PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{1},
	}
	raw := expect.Value((&prompb.WriteRequest{
		Timeseries: []prompb.TimeSeries{
			{Labels: named("a"), Samples: []prompb.Sample{{Value: 1, Timestamp: 1}, {Value: 2, Timestamp: 2}}},
			{Labels: named("a"), Exemplars: exemplars},
			{Labels: named("alone"), Exemplars: exemplars},
			{
				Labels: named("mixed"), Samples: []prompb.Sample{{Value: 3, Timestamp: 1}},
				Histograms: []prompb.Histogram{prompb.FromIntHistogram(2, custom)},
			},
		},
		Metadata: []prompb.MetricMetadata{{MetricFamilyName: "a", Help: "help"}},
	}).Marshal())
	var req writev2.Request
	expect.NoError(t, req.Unmarshal(expect.Value(wire.ToV2(nil, raw))))
	got, scratch := "", &labels.ScratchBuilder{}
	for _, s := range req.Timeseries {
		got += expect.Value(s.ToLabels(scratch, req.Symbols)).Get("__name__")
		for _, f := range s.Samples {
			got += fmt.Sprint(" ", f.Value, "@", f.Timestamp)
		}
		for _, h := range s.Histograms {
			got += fmt.Sprint(" ", h.ToIntHistogram().Equals(custom), "@", h.Timestamp)
		}
		for _, e := range s.Exemplars {
			one := expect.Value(e.ToExemplar(scratch, req.Symbols))
			got += fmt.Sprint(" ", one.Labels, " ", one.Value, "@", one.Ts)
		}
		got += "; "
	}
	expect.Equal(t, "series", got, `a 1@1 2@2 {trace="t"} 7@1; mixed 3@1; mixed true@2; `)
}
