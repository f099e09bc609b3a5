package fill_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// withNative returns a scrape with `up`, two classic buckets, and a native histogram with a schema.
func withNative(t *testing.T, at int64, le string, schema int32) fill.Body {
	of := func(name string, more ...string) prompb.TimeSeries {
		s := fixture.Series(name, at, append([]string{"instance", "p", "job", "app"}, more...)...)
		s.Samples[0].Value = 1
		return s
	}
	native := of("latency")
	native.Samples, native.Histograms = nil, []prompb.Histogram{prompb.FromIntHistogram(at, &histogram.Histogram{
		Schema: schema, Count: 1, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{1},
	})}
	list := []prompb.TimeSeries{native, of("latency_bucket", "le", le), of("latency_bucket", "le", "+Inf"), of("up")}
	return bodyOf(t, &prompb.WriteRequest{Timeseries: list}, 1000*interval)
}

// Delivery may convert custom buckets into the classic series. If only they were filled, a storage without an
// out-of-order window would refuse the buckets whose next scrape is earlier in the log, and keep the others.
func TestCustomBucketsGetNoFillsWhileClassicBucketsGetNone(t *testing.T) {
	const custom, exponential = histogram.CustomBucketsSchema, 0
	for _, tt := range []struct {
		standbysBound string
		schema        int32
		fills         int
	}{{"1", custom, 4}, {"1.0", custom, 1}, {"1.0", exponential, 2}} {
		t.Run(fmt.Sprint("le ", tt.standbysBound, ", schema ", tt.schema), func(t *testing.T) {
			memory := new(fill.Memory)
			memory.SetMax(64 << 20)
			table := fill.New(memory, "a", 0)
			t.Cleanup(table.Close)
			for _, at := range rounds(1, 10, 0) {
				admit(table, withNative(t, at, "1", tt.schema))
				table.Hold(withNative(t, at+3000, tt.standbysBound, tt.schema), "b", &standby.Item{}, 0)
				table.Release(fill.Horizon{Usual: at - 2*interval, Retried: at - 2*interval})
			}
			table.Hold(withNative(t, 11*interval+3000, tt.standbysBound, tt.schema), "b", &standby.Item{}, 0)
			next := withNative(t, 12*interval, "1", tt.schema)
			table.Inspect(next)
			expect.Equal(t, "fills", len(expect.Value(table.Admit(next, true)).Fills), tt.fills)
		})
	}
}
