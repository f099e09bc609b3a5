package payload

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func customBuckets(at int64, bounds int) prompb.Histogram {
	h := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, Count: uint64(3 * (bounds + 1)), Sum: 9,
		PositiveSpans: []histogram.Span{{Length: uint32(bounds + 1)}}, PositiveBuckets: make([]int64, bounds+1),
	}
	h.PositiveBuckets[0] = 3
	for i := range bounds {
		h.CustomValues = append(h.CustomValues, float64(i)/4)
	}
	return prompb.FromIntHistogram(at, h)
}

func histogramSeries(set labels.Labels, list ...prompb.Histogram) prompb.TimeSeries {
	return prompb.TimeSeries{Labels: prompb.FromLabels(set, nil), Histograms: list}
}

func marshal(list ...prompb.TimeSeries) []byte {
	return expect.Value((&prompb.WriteRequest{Timeseries: list}).Marshal())
}

// classicPiece prepares a body as the planner does. It returns false for a body that the log cannot have.
func classicPiece(raw []byte) (Piece, bool) { return classicPieceIn(wire.V1, raw) }

func classicPieceIn(protocol wire.Protocol, raw []byte) (Piece, bool) {
	body := wire.Request{}
	if body.Scan(raw, protocol, wire.Labels{}) != nil || body.Rewrite || len(sendableSeries(&body)) < len(body.Series) {
		return Piece{}, false
	}
	f, p := Filter{Protocol: protocol, WithoutCustomBuckets: true}, Piece{Account: &Account{}}
	p.Part = wire.Part{Body: wire.Compress(nil, raw), Counts: body.Counts}
	if l := f.layouts.findFor(p.Account.Group, &body, 0); l != nil {
		l.record(&body, 1)
	}
	f.PrepareClassic(&p, protocol)
	return p, true
}

func TestRepeatedMarkerEndsTheClassicSeriesOnce(t *testing.T) {
	classicSamples := func(repeats int) uint64 {
		s := histogramSeries(labels.FromStrings("__name__", "h"), customBuckets(1, 1000))
		markers := prompb.TimeSeries{Labels: s.Labels, Samples: slices.Repeat([]prompb.Sample{{Timestamp: 2, Value: staleMarker}}, repeats)}
		p, isValid := classicPiece(marshal(s, markers, markers))
		expect.Equal(t, "is valid", isValid, true)
		_, samples, err := (&Request{Protocol: wire.V1, Pieces: []Piece{p}}).Sent(nil)
		expect.NoError(t, err)
		expect.Equal(t, "planned samples", p.Size().Samples, samples)
		return samples
	}
	expect.Equal(t, "samples after 198 more repeats", classicSamples(100), classicSamples(1))
	expect.Equal(t, "samples of a histogram and its markers", classicSamples(1), 2*1003)
}

// FuzzClassicSeries compares the conversion with that of Prometheus, with the planned size, and with the limits.
func FuzzClassicSeries(f *testing.F) {
	float := customBuckets(3, 2)
	float = prompb.FromFloatHistogram(3, float.ToFloatHistogram())
	ended := histogramSeries(labels.FromStrings("__name__", "h", "Z", "z", "job", "j", "pod", "p"), customBuckets(1, 3))
	ended.Samples = []prompb.Sample{{Timestamp: 2, Value: staleMarker}}
	ended.Exemplars = []prompb.Exemplar{{Value: 0.3, Timestamp: 1}}
	f.Add(marshal(ended))
	f.Add(marshal(histogramSeries(labels.FromStrings("__name__", "h", "le", "own"), customBuckets(1, 0), float)))
	f.Add(marshal(
		prompb.TimeSeries{Labels: ended.Labels[1:2], Samples: []prompb.Sample{{Timestamp: 1, Value: 1}}},
		histogramSeries(labels.FromStrings("__name__", "g"), customBuckets(-1, 1), prompb.Histogram{Timestamp: 2}),
	))
	many := histogramSeries(labels.FromStrings("__name__", "h"), customBuckets(1, 100))
	markers := prompb.TimeSeries{Labels: many.Labels, Samples: slices.Repeat([]prompb.Sample{{Timestamp: 2, Value: staleMarker}}, 100)}
	f.Add(marshal(many, markers))
	for i := range int64(100) { // they precede their histogram in the body
		many.Samples = append(many.Samples, prompb.Sample{Timestamp: 2 + i})
	}
	f.Add(marshal(many))
	f.Fuzz(func(t *testing.T, raw []byte) {
		p, isValid := classicPiece(raw)
		if !isValid || !p.classic.isConverted {
			return
		}
		r := Request{Protocol: wire.V1, Pieces: []Piece{p}}
		samplesMax, bytesMax := classicLimits(p.Body)
		if size := p.Size(); size.Samples > samplesMax || size.Decoded > bytesMax {
			t.Fatalf("%d samples in %d bytes are planned, want at most %d in %d", size.Samples, size.Decoded, samplesMax, bytesMax)
		}
		var body []byte
		var samples uint64
		var err error
		if n, most := expect.Allocated(func() { body, samples, err = r.Sent(nil) }), 1<<20+256*len(raw)+8*bytesMax; n > most {
			t.Fatalf("%d bytes were allocated, want at most %d", n, most)
		}
		expect.NoError(t, err, p.Account.Damage)
		scanned, converted, err := Scan(body, wire.V1)
		expect.NoError(t, err)
		expect.Equal(t, "samples", samples, scanned.Counts.Samples())
		expect.Equal(t, "planned samples", p.Size().Samples, samples)
		expect.Equal(t, "is within the planned size", len(converted) <= p.Size().Decoded, true)
		expect.Equal(t, "has invalid series or labels out of order", scanned.Rewrite, false)

		var in, out prompb.WriteRequest
		expect.NoError(t, in.Unmarshal(raw), out.Unmarshal(converted))
		got, exemplars := map[string]bool{}, 0
		for i, s := range out.Timeseries {
			exemplars += len(s.Exemplars)
			for _, one := range s.Samples {
				got[describe(s.ToLabels(&labels.ScratchBuilder{}, nil), one.Timestamp, one.Value)] = true
			}
			expect.Equal(t, "has custom buckets", scanned.HasCustomBuckets(i), false)
		}
		expect.Equal(t, "exemplars", exemplars, int(p.Counts.Exemplars))
		checkSameInVersion2(t, raw)
		for _, s := range in.Timeseries {
			for _, want := range convertedByPrometheus(t, &s) {
				expect.Equal(t, want, got[want], true)
			}
		}
	})
}

// classicLimits returns the most that a 1.0 body may become. A histogram gives each of its classic series a value, and
// is ended at most once. Each sample or exemplar may need a series of its own.
func classicLimits(stored []byte) (samples uint64, bytes int) {
	const seriesBytes = 100 // besides the labels: a suffix, le, and a sample
	body, raw, _ := Scan(stored, wire.V1)
	longest := 0
	for i := range body.Series {
		labelBytes := 0
		for _, l := range body.Labels(i, nil) {
			labelBytes += len(l.Name) + len(l.Value) + 12
		}
		longest = max(longest, labelBytes)
		for l := range body.Layouts(i) {
			samples++
			if l.IsCustom {
				samples += 2 * uint64(len(l.Bounds)+3)
			}
		}
	}
	return samples, len(raw) + (int(samples)+int(body.Counts.Exemplars))*(longest+seriesBytes)
}

// checkSameInVersion2 converts a body's custom buckets in 2.0, and compares the samples with those of the same body in 1.0.
func checkSameInVersion2(t *testing.T, raw []byte) {
	v2, err := wire.ToV2(nil, raw)
	p, isValid := classicPieceIn(wire.V2, v2)
	if err != nil || !isValid {
		return
	}
	v1, isValid := classicPiece(expect.Value(wire.ToV1(nil, v2)))
	if !isValid {
		return
	}
	body, samples, err := (&Request{Protocol: wire.V2, Pieces: []Piece{p}}).Sent(nil)
	expect.NoError(t, err, p.Account.Damage)
	expect.Equal(t, "planned samples in 2.0", p.Size().Samples, samples)
	scanned, converted, err := Scan(body, wire.V2)
	expect.NoError(t, err, new(writev2.Request).Unmarshal(converted))
	expect.Equal(t, "2.0 is within the planned size", len(converted) <= p.Size().Decoded, true)
	expect.Equal(t, "2.0 has invalid series or labels out of order", scanned.Rewrite, false)
	body, _, err = (&Request{Protocol: wire.V1, Pieces: []Piece{v1}}).Sent(nil)
	expect.NoError(t, err)
	want, _, err := Scan(body, wire.V1)
	expect.NoError(t, err)
	expect.Equal(t, "samples in 2.0", listSamples(scanned), listSamples(want))
}

func listSamples(body *wire.Request) string {
	var text strings.Builder
	for i := range body.Series {
		for _, s := range body.AppendReadings(nil, i) {
			fmt.Fprintln(&text, body.WrittenHash(i), s.Time, math.Float64bits(s.Value))
		}
	}
	return text.String()
}

func TestClassicSeriesOfVersion2KeepMetadataStartTimesAndExemplars(t *testing.T) {
	symbols := writev2.NewSymbolTable()
	metadata := writev2.Metadata{Type: writev2.Metadata_METRIC_TYPE_HISTOGRAM, HelpRef: symbols.Symbolize("help")}
	in := writev2.Request{Timeseries: []writev2.TimeSeries{{
		LabelsRefs: symbols.SymbolizeLabels(labels.FromStrings("__name__", "h", "job", "le", "pod", "p"), nil), Metadata: metadata,
		Histograms: []writev2.Histogram{writev2.FromIntHistogram(7, 9, customBuckets(9, 1).ToIntHistogram())},
		Exemplars:  []writev2.Exemplar{{LabelsRefs: symbols.SymbolizeLabels(labels.FromStrings("trace", "t"), nil), Value: 5}},
	}, {
		LabelsRefs: symbols.SymbolizeLabels(labels.FromStrings("__name__", "up"), nil),
		Samples:    []writev2.Sample{{Value: 1, Timestamp: 9, StartTimestamp: 8}},
	}}}
	in.Symbols = symbols.Symbols()
	p, _ := classicPieceIn(wire.V2, expect.Value(in.Marshal()))
	body, _, err := (&Request{Protocol: wire.V2, Pieces: []Piece{p}}).Sent(nil)
	var out writev2.Request
	expect.NoError(t, err, out.Unmarshal(expect.Value(wire.Decompress(nil, body, decodedMax))))
	got := ""
	for _, s := range out.Timeseries {
		got += fmt.Sprintf("%s %v from %d, %s %q", expect.Value(s.ToLabels(&labels.ScratchBuilder{}, out.Symbols)),
			s.Samples[0].Value, s.Samples[0].StartTimestamp, s.Metadata.Type, out.Symbols[s.Metadata.HelpRef])
		for _, e := range s.Exemplars {
			got += " # " + out.Symbols[e.LabelsRefs[1]]
		}
		got += "\n"
	}
	expect.Equal(t, "series", got, `{__name__="h_bucket", job="le", le="0.0", pod="p"} 3 from 7, METRIC_TYPE_HISTOGRAM "help"
{__name__="h_bucket", job="le", le="+Inf", pod="p"} 6 from 7, METRIC_TYPE_HISTOGRAM "help" # t
{__name__="h_count", job="le", pod="p"} 6 from 7, METRIC_TYPE_HISTOGRAM "help"
{__name__="h_sum", job="le", pod="p"} 9 from 7, METRIC_TYPE_HISTOGRAM "help"
{__name__="up"} 1 from 8, METRIC_TYPE_UNSPECIFIED ""
`)
	expect.Equal(t, "distinct symbols", len(slices.Compact(slices.Sorted(slices.Values(out.Symbols)))), len(out.Symbols))
}

func describe(name labels.Labels, at int64, v float64) string {
	return fmt.Sprint(name, " ", at, " ", math.Float64bits(v))
}

func convertedByPrometheus(t *testing.T, s *prompb.TimeSeries) (samples []string) {
	name, builder := s.ToLabels(&labels.ScratchBuilder{}, nil), labels.NewBuilder(labels.EmptyLabels())
	for _, h := range s.Histograms {
		add := func(name labels.Labels, v float64) error {
			samples = append(samples, describe(name, h.Timestamp, v))
			return nil
		}
		switch {
		case !histogram.IsCustomBucketsSchema(h.Schema):
		case h.IsFloatHistogram():
			expect.NoError(t, histogram.ConvertNHCBToClassic(h.ToFloatHistogram(), name, builder, "", nil, add))
		default:
			expect.NoError(t, histogram.ConvertNHCBToClassic(h.ToIntHistogram(), name, builder, "", nil, add))
		}
	}
	return samples
}

// The hashes order a converted histogram against the same series in other requests.
func TestPlannedHashesAreThoseOfTheSentSeries(t *testing.T) {
	name := labels.FromStrings("__name__", "h", "job", "j", "pod", strings.Repeat("p", 200))
	p, _ := classicPiece(marshal(histogramSeries(name, customBuckets(1, 3))))
	body, _, err := (&Request{Protocol: wire.V1, Pieces: []Piece{p}}).Sent(nil)
	expect.NoError(t, err)
	sent := expect.Value((&Filter{}).NewDecoder().HashesOf(body, wire.V1))
	expect.Equal(t, "series", len(sent), 6)
	expect.Equal(t, "the hashes are equal", slices.Equal(p.Hashes, sent), true)
}

func BenchmarkClassicSeries(b *testing.B) {
	const histograms, bounds = 2000, 17
	var list []prompb.TimeSeries
	for i := range histograms {
		list = append(list, histogramSeries(labels.FromStrings(
			"__name__", "http_request_duration_seconds", "container", "app", "handler", fmt.Sprint("/api/", i%50),
			"instance", fmt.Sprint("10.0.0.", i/50, ":8080"), "job", "api", "namespace", "shop", "pod", fmt.Sprint("api-", i/50),
		), customBuckets(1, bounds)))
	}
	p, _ := classicPiece(marshal(list...))
	for b.Loop() {
		p.Hashes = p.Hashes[:0]
		p.measureClassic(wire.V1, &p.Hashes)
		_, _, err := (&Request{Protocol: wire.V1, Pieces: []Piece{p}}).Sent(Receipt{})
		expect.NoError(b, err)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*histograms*(bounds+3)), "ns/sample")
}
