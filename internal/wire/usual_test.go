package wire_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func labelsWith(name, value, replica string) []string {
	return []string{"__name__", "m", name, value, "prometheus", "k8s", "prometheus_replica", replica}
}

// longLabels is a request whose lengths take two bytes, and whose replica label changes.
func longLabels(p wire.Protocol) []byte {
	long := strings.Repeat("x", 126) + "\u00fc"
	return request(p, labelsWith("id", long, "a"), labelsWith("id", "\u00fc", "a"), labelsWith("id", long[6:], "b"))
}

func TestSeriesOfRealServersTakeTheFastPath(t *testing.T) {
	for name, change := range map[string]func(*prompb.TimeSeries){
		"a long value":      func(s *prompb.TimeSeries) { s.Labels[1].Value = strings.Repeat("x", 300) },
		"a non-ASCII value": func(s *prompb.TimeSeries) { s.Labels[1].Value = "Z\u00fcrich" },
		"a capital name":    func(s *prompb.TimeSeries) { s.Labels = []prompb.Label{{Name: "A", Value: "b"}, s.Labels[0]} },
		"a value of zero":   func(s *prompb.TimeSeries) { s.Samples[0].Value = 0 },
		"an exemplar":       func(s *prompb.TimeSeries) { s.Exemplars = []prompb.Exemplar{{Value: 1}} },
		"a histogram":       func(s *prompb.TimeSeries) { s.Samples, s.Histograms = nil, []prompb.Histogram{{Timestamp: testTime}} },
	} {
		var req prompb.WriteRequest
		expect.NoError(t, req.Unmarshal(request(wire.V1, labelsWith("id", "x", "a"))))
		change(&req.Timeseries[0])
		raw := expect.Value(req.Marshal())
		expect.Equal(t, "fast path with "+name, scanned(t, raw, wire.V1, pairs).Series[0].IsUsual(), true)
		checkBody(t, raw, wire.V1)
	}
}

// Around 128 and 16,384 bytes, the length of a label or of its parts takes one byte more.
func TestLabelsOfEachLengthAgreeWithReferenceAndHashAlike(t *testing.T) {
	for _, edge := range []int{1 << 7, 1 << 14} {
		for size := edge - 10; size < edge+2; size++ {
			text := strings.Repeat("i", size)
			for _, label := range []wire.Label{{"id", text}, {text, "x"}} {
				raw := request(wire.V1, labelsWith(label.Name, label.Value, "a"))
				checkBody(t, raw, wire.V1)
				want := scanned(t, raw, wire.V1, pairs).SeriesHash(0, pairs)
				expect.Equal(t, "hash after a scan for no labels", scanned(t, raw, wire.V1, wire.Labels{}).SeriesHash(0, pairs), want)
				for _, p := range []wire.Protocol{wire.V1, wire.V2} {
					unsorted := []string{"prometheus", "k8s", label.Name, label.Value, "__name__", "m"}
					r := scanned(t, request(p, labelsWith(label.Name, label.Value, "b"), unsorted), p, pairs)
					for i, hash := range r.AppendHashes(nil, pairs) {
						expect.Equal(t, fmt.Sprintf("hash of series %d in %s with %d bytes", i, p, size), hash, want)
					}
				}
			}
		}
	}
}

func TestEachChangedByteOfLongLabelsAgreesWithReference(t *testing.T) {
	expect.Slow(t)
	raw := longLabels(wire.V1)
	for at, b := range raw {
		for _, other := range []byte{0, 10, 18, b - 1, b + 1, b ^ 0x80} {
			changed := bytes.Clone(raw)
			changed[at] = other
			checkBody(t, changed, wire.V1)
		}
	}
}
