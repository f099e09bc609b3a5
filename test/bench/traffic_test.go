package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

func decode(t *testing.T, body []byte) prompb.WriteRequest {
	t.Helper()
	raw, err := snappy.Decode(nil, body)
	expect.NoError(t, err)
	var req prompb.WriteRequest
	expect.NoError(t, req.Unmarshal(raw))
	return req
}

// Two requests have the same series, and different values and timestamps. This checks that the template, which is changed in place, stays a
// valid request.
func TestRequestsDifferInSamplesOnly(t *testing.T) {
	for _, replica := range []string{"", replicaName} {
		traffic := newTraffic(replica, 1)
		first, second := decode(t, traffic.body(0)), decode(t, traffic.body(1))
		if len(first.Timeseries) != seriesPerRequest || len(second.Timeseries) != seriesPerRequest {
			t.Fatalf("%d and %d series, want %d", len(first.Timeseries), len(second.Timeseries), seriesPerRequest)
		}
		for i := range first.Timeseries {
			a, b := first.Timeseries[i], second.Timeseries[i]
			if fmt.Sprint(a.Labels) != fmt.Sprint(b.Labels) {
				t.Fatalf("series %d: labels %v and %v", i, a.Labels, b.Labels)
			}
			if b.Samples[0].Timestamp != a.Samples[0].Timestamp+1 || b.Samples[0].Value >= 1e300 {
				t.Fatalf("series %d: samples %v and %v", i, a.Samples, b.Samples)
			}
			if strings.Contains(fmt.Sprint(a.Labels), "__replica__") != (replica != "") {
				t.Fatalf("series %d: replica label, want %q: %v", i, replica, a.Labels)
			}
		}
		if !bytes.Equal(traffic.body(5), copyOf(traffic).body(5)) {
			t.Error("the same request differs between two contestants")
		}
	}
}

func copyOf(t *traffic) *traffic {
	again := *t
	return &again
}

func TestMedianRatio(t *testing.T) {
	a := []figure{{cpu: 1}, {cpu: 2}, {cpu: 30}}
	b := []figure{{cpu: 2}, {cpu: 4}, {cpu: 10}}
	if got := medianRatio(a, b); got != 0.5 {
		t.Errorf("median of the ratios is %v, want 0.5", got)
	}
}
