package wire_test

import (
	"math"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const selectFrom = 1_800_000_000_000

// bodyOfKinds returns four series: `up`, a counter with one stale marker, a counter with three samples, and a histogram.
func bodyOfKinds(t *testing.T, p wire.Protocol) []byte {
	t.Helper()
	stale := math.Float64frombits(value.StaleNaN)
	var v1 prompb.WriteRequest
	v2 := writev2.Request{Symbols: []string{"", "__name__", "up", "ended", "counter", "histogram"}}
	for i, values := range [][]float64{{1, 0, stale}, {stale}, {0, math.NaN(), 2}, {5, stale}} {
		a := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: v2.Symbols[i+2]}}}
		b := writev2.TimeSeries{LabelsRefs: []uint32{1, uint32(i + 2)}}
		for n, v := range values {
			at := int64(selectFrom + n)
			if i == 3 {
				a.Histograms = append(a.Histograms, prompb.Histogram{Sum: v, Timestamp: at})
				b.Histograms = append(b.Histograms, writev2.Histogram{Sum: v, Timestamp: at})
				continue
			}
			a.Samples = append(a.Samples, prompb.Sample{Value: v, Timestamp: at})
			b.Samples = append(b.Samples, writev2.Sample{Value: v, Timestamp: at})
		}
		v1.Timeseries, v2.Timeseries = append(v1.Timeseries, a), append(v2.Timeseries, b)
	}
	raw, err := v1.Marshal()
	if p == wire.V2 {
		raw, err = v2.Marshal()
	}
	expect.NoError(t, err)
	return raw
}

func TestSamplesAreSelectedByTime(t *testing.T) {
	good, down, stale := wire.Scraped, wire.TargetDown, wire.StaleMarker
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		var r wire.Request
		expect.NoError(t, r.Scan(bodyOfKinds(t, p), p, wire.Labels{}))
		for i, want := range [][]wire.SampleKind{{good, down, stale}, {stale}, {good, good, good}, {good, stale}} {
			var got []wire.SampleKind
			for _, s := range r.AppendSamples(nil, i) {
				got = append(got, s.Kind)
			}
			s := &r.Series[i]
			if !slices.Equal(got, want) || s.IsUp() != (i == 0) || s.HasStaleMarker() != (i != 2) {
				t.Errorf("%s, series %d: kinds %v, want %v; %+v", p, i, got, want, s)
			}
		}

		r.KeepOnly(1, nil)
		r.KeepOnly(2, []int64{selectFrom, selectFrom + 2})
		r.KeepOnly(3, []int64{selectFrom + 1})
		parts, err := r.Parts(nil, true, 0)
		expect.NoError(t, err)
		raw, err := wire.Decompress(nil, parts[0].Body, 1<<20)
		expect.NoError(t, err)
		var written wire.Request
		expect.NoError(t, written.Scan(raw, p, wire.Labels{}))
		written.Counts.Metadata = parts[0].Counts.Metadata // empty metadata is counted, but not written
		expect.Equal(t, "counts of the part", parts[0].Counts, written.Counts)
		expect.Equal(t, "samples", written.Counts.Samples(), 6)
		want := []wire.Sample{{Time: selectFrom}, {Time: selectFrom + 2}, {Time: selectFrom + 1, Kind: stale}}
		if got := written.AppendSamples(written.AppendSamples(nil, 1), 2); !slices.Equal(got, want) {
			t.Errorf("%s: written %v, want %v", p, got, want)
		}
	}
}
