package wire_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/internal/wire"
)

// odd has the bits of floating point numbers that a careless copy would change.
var odd = []uint64{0, 1 << 63, 0x7ff0000000000002 /* stale */, 0x7ff8000000000001, 0xfff8000000000abc, 0x7ff0000000000000}

func drawFloat(t *rapid.T) float64 {
	if rapid.IntRange(0, 2).Draw(t, "odd") == 0 {
		return math.Float64frombits(rapid.SampledFrom(odd).Draw(t, "bits"))
	}
	return rapid.Float64().Draw(t, "value")
}

var (
	names  = []string{"__name__", "__name__", "__name_", "__name___", "__replica__", "cluster", "prometheus", "prometheus_replica", "job", "a", "aa", "_replica__", "__replica_", "__replica___", "a\x00", "\u00fcber", "", "very_long_label_name_0", "very_long_label_name_1", "bad\xff"}
	values = []string{"up", "up", "down", "", "r1", "r2", "\u00e4\u00f6", "x\xffy", "a long value, longer than one hundred and twenty-seven bytes, so that its length takes two bytes of the encoding and the fast path is left"}
)

func drawLabels(t *rapid.T) []wire.Label {
	var all []wire.Label
	if rapid.IntRange(0, 9).Draw(t, "plain") > 1 {
		all = append(all, wire.Label{"__name__", "up"})
		for _, n := range []string{"__replica__", "cluster", "job", "prometheus_replica"} {
			if rapid.Bool().Draw(t, n) {
				all = append(all, wire.Label{n, rapid.SampledFrom(values[:7]).Draw(t, "value")})
			}
		}
		return all
	}
	for range rapid.IntRange(0, 6).Draw(t, "labels") {
		all = append(all, wire.Label{rapid.SampledFrom(names).Draw(t, "name"), rapid.SampledFrom(values).Draw(t, "value")})
	}
	return all
}

// drawExemplarLabels returns labels whose length is near the limit.
func drawExemplarLabels(t *rapid.T) []prompb.Label {
	value := rapid.SampledFrom([]string{"abc", "", strings.Repeat("\u00fc", 120), strings.Repeat("\u00fc", 121), strings.Repeat("\xff", 120), strings.Repeat("a", 600)})
	labels := []prompb.Label{{Name: "trace_id", Value: value.Draw(t, "trace")}}
	if rapid.IntRange(0, 3).Draw(t, "two") == 0 {
		labels = append(labels, prompb.Label{Name: "x", Value: value.Draw(t, "x")})
	}
	return labels
}

func drawTime(t *rapid.T) int64 {
	if rapid.IntRange(0, 9).Draw(t, "odd time") == 0 {
		return rapid.Int64().Draw(t, "time")
	}
	return testTime + rapid.Int64Range(0, 1000).Draw(t, "ms")
}

// drawHistogram returns a histogram, which is often invalid.
func drawHistogram(t *rapid.T) prompb.Histogram {
	h := prompb.Histogram{Sum: drawFloat(t), Timestamp: drawTime(t), Schema: rapid.SampledFrom([]int32{0, 3, -4, 8, -53, 20, -60}).Draw(t, "schema")}
	h.ResetHint = prompb.Histogram_ResetHint(rapid.IntRange(0, 3).Draw(t, "hint"))
	counts := rapid.SliceOfN(rapid.Uint64Range(0, 200), 0, 6).Draw(t, "buckets")
	if len(counts) > 0 {
		h.PositiveSpans = []prompb.BucketSpan{{Offset: rapid.Int32Range(-3, 3).Draw(t, "offset"), Length: uint32(len(counts))}}
	}
	if h.Schema == -53 {
		if len(counts) > 0 {
			h.PositiveSpans[0].Offset = 0
		}
		for i := range counts {
			h.CustomValues = append(h.CustomValues, float64(i))
		}
	}
	var total, last uint64
	for _, c := range counts {
		total += c
	}
	if rapid.Bool().Draw(t, "float") {
		h.Count = &prompb.Histogram_CountFloat{CountFloat: float64(total)}
		for _, c := range counts {
			h.PositiveCounts = append(h.PositiveCounts, float64(c))
		}
	} else {
		h.Count = &prompb.Histogram_CountInt{CountInt: total}
		for _, c := range counts {
			h.PositiveDeltas = append(h.PositiveDeltas, int64(c-last))
			last = c
		}
	}
	breakHistogram(t, &h, total)
	return h
}

func breakHistogram(t *rapid.T, h *prompb.Histogram, total uint64) {
	switch rapid.IntRange(0, 14).Draw(t, "break") {
	case 0:
		h.Count = &prompb.Histogram_CountInt{CountInt: total + 1}
	case 1:
		h.Count = &prompb.Histogram_CountInt{CountInt: total - 1}
	case 2:
		h.PositiveSpans = append(h.PositiveSpans, prompb.BucketSpan{Offset: -1, Length: 1})
	case 3:
		h.NegativeDeltas = []int64{-1}
		h.NegativeSpans = []prompb.BucketSpan{{Length: 1}}
	case 4:
		h.PositiveCounts = append(h.PositiveCounts, -1)
	case 5:
		h.ZeroCount = &prompb.Histogram_ZeroCountInt{ZeroCountInt: 3}
		h.Count = &prompb.Histogram_CountInt{CountInt: total + 3}
	case 6:
		h.ZeroThreshold = 1e-9
	case 7:
		h.CustomValues = append(h.CustomValues, math.NaN())
	case 8:
		h.CustomValues = append(h.CustomValues, math.Inf(1))
	case 9, 10: // one bound less than buckets is right, two are too few
		h.CustomValues = h.CustomValues[:max(0, len(h.CustomValues)-rapid.IntRange(1, 2).Draw(t, "bounds"))]
	}
}

func drawRequestV1(t *rapid.T) *prompb.WriteRequest {
	req := &prompb.WriteRequest{}
	for range rapid.IntRange(0, 6).Draw(t, "series") {
		var ts prompb.TimeSeries
		for _, l := range drawLabels(t) {
			ts.Labels = append(ts.Labels, prompb.Label{Name: l.Name, Value: l.Value})
		}
		for range rapid.IntRange(0, 4).Draw(t, "samples") {
			ts.Samples = append(ts.Samples, prompb.Sample{Value: drawFloat(t), Timestamp: drawTime(t)})
		}
		for range max(0, rapid.IntRange(-3, 2).Draw(t, "histograms")) {
			ts.Histograms = append(ts.Histograms, drawHistogram(t))
		}
		for range max(0, rapid.IntRange(-2, 2).Draw(t, "exemplars")) {
			ts.Exemplars = append(ts.Exemplars, prompb.Exemplar{Labels: drawExemplarLabels(t), Value: drawFloat(t), Timestamp: drawTime(t)})
		}
		ts.XXX_unrecognized = drawUnknown(t, 9)
		req.Timeseries = append(req.Timeseries, ts)
	}
	for range max(0, rapid.IntRange(-4, 2).Draw(t, "metadata")) {
		req.Metadata = append(req.Metadata, prompb.MetricMetadata{Type: prompb.MetricMetadata_GAUGE, MetricFamilyName: "up", Help: "Whether it is up."})
	}
	req.XXX_unrecognized = drawUnknown(t, 12)
	return req
}

// drawUnknown makes unknown fields of every wire type.
func drawUnknown(t *rapid.T, num byte) []byte {
	switch rapid.IntRange(0, 12).Draw(t, "unknown") {
	case 0:
		return []byte{num << 3, 0x96, 0x01}
	case 1:
		return []byte{num<<3 | byte(protowire.Fixed64Type), 1, 2, 3, 4, 5, 6, 7, 8}
	case 2:
		return bytesField(num, []byte("abc"))
	case 3:
		return []byte{num<<3 | byte(protowire.Fixed32Type), 1, 2, 3, 4}
	}
	return nil
}

func drawRequestV2(t *rapid.T) *writev2.Request {
	req := toV2(drawRequestV1(t), func(ts *writev2.TimeSeries, symbols *writev2.SymbolsTable) {
		for i := range ts.Samples {
			ts.Samples[i].StartTimestamp = rapid.Int64Range(0, 2).Draw(t, "start")
		}
		for i := range ts.Histograms {
			ts.Histograms[i].StartTimestamp = rapid.Int64Range(0, 2).Draw(t, "start")
		}
		if len(ts.Samples) > 0 && rapid.IntRange(0, 9).Draw(t, "mixed") > 0 {
			ts.Histograms = nil
		}
		for i := range ts.Exemplars {
			refs := &ts.Exemplars[i].LabelsRefs
			switch rapid.IntRange(0, 15).Draw(t, "bad exemplar") {
			case 0:
				*refs = append(*refs, 0)
			case 1:
				(*refs)[0] = 1000
			}
		}
		if rapid.Bool().Draw(t, "with metadata") {
			unit := rapid.SampledFrom([]string{"", "seconds"}).Draw(t, "unit")
			ts.Metadata = writev2.Metadata{Type: 2, HelpRef: symbols.Symbolize("Help."), UnitRef: symbols.Symbolize(unit), XXX_unrecognized: drawUnknown(t, 9)}
		}
		switch rapid.IntRange(0, 30).Draw(t, "bad reference") {
		case 0:
			ts.LabelsRefs = append(ts.LabelsRefs, 1000)
		case 1:
			ts.Metadata.HelpRef = 1000
		case 2:
			ts.Metadata.UnitRef = 1000
		}
	})
	if rapid.Bool().Draw(t, "duplicate symbols") {
		req.Symbols = append(req.Symbols, req.Symbols...)
		for i := range req.Timeseries {
			if refs := req.Timeseries[i].LabelsRefs; len(refs) > 1 {
				refs[1] += uint32(len(req.Symbols) / 2)
			}
		}
	}
	return req
}

func drawBody(t *rapid.T, p wire.Protocol) []byte {
	if p == wire.V1 {
		return []byte(encoded(drawRequestV1(t)))
	}
	return []byte(encoded(drawRequestV2(t)))
}

// TestRandomBodies checks random requests: as usual encoders write them, in other encodings, and with changed bytes. Whatever comes out,
// this package and the generated decoder agree.
func TestRandomBodies(t *testing.T) {
	draws := map[string]func(*rapid.T, wire.Protocol) []byte{"usual": drawBody, "odd": drawOddEncoding, "damaged": drawDamaged}
	for name, draw := range draws {
		for _, p := range []wire.Protocol{wire.V1, wire.V2} {
			t.Run(fmt.Sprint(name, " ", p), rapid.MakeCheck(func(t *rapid.T) { checkBody(t, draw(t, p), p) }))
		}
	}
}

func drawDamaged(t *rapid.T, p wire.Protocol) []byte {
	raw := drawBody(t, p)
	for range rapid.IntRange(1, 3).Draw(t, "changes") {
		if len(raw) == 0 {
			break
		}
		at := rapid.IntRange(0, len(raw)-1).Draw(t, "at")
		switch rapid.IntRange(0, 2).Draw(t, "how") {
		case 0:
			raw[at] = rapid.Byte().Draw(t, "byte")
		case 1:
			raw = raw[:at]
		default:
			raw = slices.Insert(raw, at, rapid.Byte().Draw(t, "byte"))
		}
	}
	return raw
}
