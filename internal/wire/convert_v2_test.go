package wire_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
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

// FuzzToV2 converts a 1.0 body to 2.0 and back. Every sample of a valid series must keep its labels, time and value.
// The result and the memory for it must stay within the limit.
func FuzzToV2(f *testing.F) {
	for _, raw := range seeds(wire.V1) {
		f.Add(raw)
	}
	f.Add(alternatingSeries(2000, 3000))
	f.Fuzz(func(t *testing.T, raw []byte) {
		want, err := listSamples(raw, wire.V1)
		var converted []byte
		var convertErr error
		most := wire.WrittenOutMax + wire.WrittenOutFactor*len(raw)
		memory := expect.Allocated(func() { converted, convertErr = wire.ToV2(nil, raw) })
		if len(converted) > most || memory > 16*most {
			t.Fatalf("%d bytes became %d and allocated %d, want at most %d and %d", len(raw), len(converted), memory, most, 16*most)
		}
		if errors.Is(convertErr, wire.ErrTooLarge) && strings.Count(want, "\n")*len(raw) > most {
			return // each sample may need its own copy of the labels
		}
		expect.Equal(t, "the body is refused", convertErr != nil, err != nil)
		if err != nil {
			return
		}
		expect.NoError(t, new(writev2.Request).Unmarshal(converted))
		got, err := listSamples(converted, wire.V2)
		expect.NoError(t, err)
		expect.Equal(t, "samples in 2.0", got, want)
		got, err = listSamples(expect.Value(wire.ToV1(nil, converted)), wire.V1)
		expect.NoError(t, err)
		expect.Equal(t, "samples back in 1.0", got, want)
	})
}

// alternatingSeries returns a 1.0 body with one series, whose floats and histograms take turns.
func alternatingSeries(labels, turns int) []byte {
	s := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: "a"}}}
	for i := range labels {
		s.Labels = append(s.Labels, prompb.Label{Name: fmt.Sprintf("l%04d", i), Value: "v"})
	}
	const fieldSeries, fieldSample, fieldHistogram = 1, 2, 4
	turn := append(bytesField(fieldSample, nil), bytesField(fieldHistogram, nil)...)
	return bytesField(fieldSeries, append(expect.Value(s.Marshal()), bytes.Repeat(turn, turns)...))
}

// listSamples describes the samples of each valid series, in the order of the body.
func listSamples(raw []byte, p wire.Protocol) (string, error) {
	r := wire.Request{MaxStored: wire.Unbounded}
	if err := r.Scan(raw, p, wire.Labels{}); err != nil {
		return "", err
	}
	var text strings.Builder
	for i := range r.Series {
		if r.Series[i].Reason != "" {
			continue
		}
		for _, s := range r.AppendReadings(nil, i) {
			fmt.Fprintln(&text, r.SeriesHash(i, wire.Labels{}), s.Time, math.Float64bits(s.Value))
		}
	}
	return text.String(), nil
}
