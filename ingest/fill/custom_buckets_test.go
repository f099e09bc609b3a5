package fill_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// nativeScrape describes a scrape with `up` and a native histogram.
type nativeScrape struct {
	schema  int32
	bound   string // of the first of two classic buckets; empty: there are none
	isEnded bool   // the native histogram has a stale marker
}

func (n nativeScrape) bodyAt(t *testing.T, at int64) fill.Body {
	of := func(name string, more ...string) prompb.TimeSeries {
		s := fixture.Series(name, at, append([]string{"instance", "p", "job", "app"}, more...)...)
		s.Samples[0].Value = 1
		return s
	}
	list := []prompb.TimeSeries{of("latency"), of("up")}
	if n.isEnded {
		list[0].Samples[0].Value = math.Float64frombits(value.StaleNaN)
	} else {
		list[0].Samples, list[0].Histograms = nil, []prompb.Histogram{prompb.FromIntHistogram(at, &histogram.Histogram{
			Schema: n.schema, Count: 1, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{1},
		})}
	}
	for i := range 30 { // so that the servers still look like replicas
		list = append(list, of(fmt.Sprint("level", i)))
	}
	if n.bound != "" {
		list = append(list, of("latency_bucket", "le", n.bound), of("latency_bucket", "le", "+Inf"))
	}
	return bodyOf(t, &prompb.WriteRequest{Timeseries: list}, 1000*interval)
}

// Delivery may convert custom buckets into the classic series. If only they were filled, a storage without an
// out-of-order window would refuse the buckets whose next scrape is earlier in the log, and keep the others.
func TestCustomBucketsGetNoFillsWhileClassicBucketsGetNone(t *testing.T) {
	const custom, exponential = histogram.CustomBucketsSchema, 0
	for name, tt := range map[string]struct {
		schema           int32
		current, standby string // the bound
		beginsEnded      bool
		isFilled         bool
	}{
		"the same buckets":                     {custom, "1", "1", false, true},
		"different buckets":                    {custom, "1", "1.0", false, false},
		"different buckets, after a marker":    {custom, "1", "1.0", true, false},
		"different buckets beside exponential": {exponential, "1", "1.0", false, true},
		"only the standby has classic buckets": {custom, "", "1.0", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			table := newEmptyTable(t, "a")
			for i, at := range rounds(1, 11, 0) {
				isEnded := tt.beginsEnded && i == 0
				if i < 10 { // the current source misses the last one
					admit(table, nativeScrape{tt.schema, tt.current, isEnded}.bodyAt(t, at))
				}
				table.Hold(nativeScrape{tt.schema, tt.standby, isEnded}.bodyAt(t, at+3000), "b", &standby.Item{}, 0)
				table.Release(fill.Horizon{Usual: at - 2*interval, Retried: at - 2*interval})
			}
			next := nativeScrape{schema: tt.schema, bound: tt.current}.bodyAt(t, 12*interval)
			table.Inspect(next)
			fills := expect.Value(table.Admit(next, true)).Fills
			isFilled := func(series int) bool {
				return slices.ContainsFunc(fills, func(f fill.Fill) bool { return f.Series == series })
			}
			expect.Equal(t, "the native histogram is filled", isFilled(0), tt.isFilled)
			expect.Equal(t, "`up` is filled", isFilled(1), true)
		})
	}
}

func TestCustomBucketsGetFillsAgainAfterTheLastClassicBucket(t *testing.T) {
	const custom = histogram.CustomBucketsSchema
	both, onlyNative := nativeScrape{schema: custom, bound: "1"}, nativeScrape{schema: custom}
	for last, isFilled := range map[int64]bool{14: false, 20: true, 200: true} {
		t.Run(fmt.Sprint("a hole at scrape ", last), func(t *testing.T) {
			table := newEmptyTable(t, "a")
			for at := int64(interval); at <= last*interval; at += interval {
				if at <= 10*interval {
					admit(table, both.bodyAt(t, at))
				} else if at < last*interval {
					admit(table, onlyNative.bodyAt(t, at))
				}
				table.Hold(nativeScrape{schema: custom, bound: "1.0"}.bodyAt(t, at+3000), "b", &standby.Item{}, 0)
				table.Release(fill.Horizon{Usual: at - interval, Retried: at - interval})
			}
			next := onlyNative.bodyAt(t, (last+1)*interval)
			table.Inspect(next)
			isNative := func(f fill.Fill) bool { return f.Series == 0 }
			expect.Equal(t, "filled", slices.ContainsFunc(expect.Value(table.Admit(next, true)).Fills, isNative), isFilled)
		})
	}
}
