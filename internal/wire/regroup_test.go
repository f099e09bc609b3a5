package wire_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// scrapeOfMixedKinds returns a 2.0 body with floats, histograms, exemplars and metadata. Some series change their kind.
func scrapeOfMixedKinds(r *rand.Rand, at int64) []byte {
	symbols, req := writev2.NewSymbolTable(), writev2.Request{}
	for i := range 300 {
		if r.IntN(10) == 0 {
			continue
		}
		set := labels.FromStrings("__name__", fmt.Sprint("m", i), "long", strings.Repeat("x", 1+i))
		s := writev2.TimeSeries{LabelsRefs: symbols.SymbolizeLabels(set, nil)}
		if i%7 == 0 && r.IntN(2) == 0 {
			s.Histograms = []writev2.Histogram{{Timestamp: at, Schema: int32(-53 * (i % 2))}}
		} else {
			s.Samples = []writev2.Sample{{Timestamp: at, Value: r.Float64(), StartTimestamp: 5}}
		}
		if i%5 == 0 {
			trace := labels.FromStrings("trace", fmt.Sprint(r.Uint32()))
			s.Exemplars = []writev2.Exemplar{{LabelsRefs: symbols.SymbolizeLabels(trace, nil), Value: 1, Timestamp: at}}
			s.Metadata = writev2.Metadata{Type: 1, HelpRef: symbols.Symbolize(fmt.Sprint("help ", i))}
		}
		req.Timeseries = append(req.Timeseries, s)
	}
	req.Symbols = symbols.Symbols()
	return expect.Value(req.Marshal())
}

// itemsBySeries adds what the generated decoders find in a body, in the order in which a receiver appends it.
func itemsBySeries(t *testing.T, into map[string][]string, raw []byte, p wire.Protocol) {
	t.Helper()
	var b labels.ScratchBuilder
	add := func(key, format string, item fmt.Stringer) { into[key] = append(into[key], fmt.Sprintf(format, item)) }
	if p == wire.V1 {
		var req prompb.WriteRequest
		expect.NoError(t, req.Unmarshal(raw))
		for _, s := range req.Timeseries {
			name := s.ToLabels(&b, nil).String()
			for i := range s.Samples {
				add(name, "%v", &s.Samples[i])
			}
			for i := range s.Histograms {
				add(name, "%v", &s.Histograms[i])
			}
			for i := range s.Exemplars {
				add(name+" exemplars", "%v", &s.Exemplars[i])
			}
		}
		return
	}
	var req writev2.Request
	expect.NoError(t, req.Unmarshal(raw))
	for _, s := range req.Timeseries {
		name, format := expect.Value(s.ToLabels(&b, req.Symbols)).String(), "%v "+req.Symbols[s.Metadata.HelpRef]
		for i := range s.Samples {
			add(name, format, &s.Samples[i])
		}
		for i := range s.Histograms {
			add(name, format, &s.Histograms[i])
		}
		for _, e := range s.Exemplars {
			add(name+" exemplars", "%v "+fmt.Sprint(e.Timestamp), expect.Value(e.ToExemplar(&b, req.Symbols)).Labels)
		}
	}
}

func scannedWhole(t *testing.T, raw []byte, p wire.Protocol) *wire.Request {
	t.Helper()
	r := &wire.Request{MaxStored: wire.Unbounded}
	expect.NoError(t, r.Scan(raw, p, wire.Labels{}))
	return r
}

func TestRegroupingKeepsEveryItemInOrder(t *testing.T) {
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		r, want, got := rand.New(rand.NewPCG(1, 2)), map[string][]string{}, map[string][]string{}
		var g wire.Regrouper
		for at := range int64(30) {
			raw := scrapeOfMixedKinds(r, at+10)
			if p == wire.V1 {
				raw = expect.Value(wire.ToV1(nil, raw))
			}
			itemsBySeries(t, want, raw, p)
			g.Add(scannedWhole(t, raw, p))
		}
		limits, samples, next := wire.PartLimits{Samples: 900, Decoded: 1 << 20, Stored: 1 << 20}, uint64(0), 0
		for part := range g.Parts(limits, func(int) bool { return false }) {
			raw := expect.Value(wire.Decompress(nil, part.Body, 1<<20))
			itemsBySeries(t, got, raw, p)
			body := scannedWhole(t, raw, p)
			if body.Counts.Texts = 0; body.Counts != part.Counts || part.From != next || part.Counts.Samples() > 900 {
				t.Errorf("%s: part from %d says %+v and has %+v", p, part.From, part.Counts, body.Counts)
			}
			expect.Equal(t, "hash", body.WrittenHash(0), part.Hashes[0])
			samples, next = samples+part.Counts.Samples(), part.To
		}
		if !reflect.DeepEqual(got, want) || samples != g.Samples() || next != g.Series() {
			t.Errorf("%s: the regrouped bodies differ: %d of %d samples", p, samples, g.Samples())
		}
		skipped := uint64(0)
		for part := range g.Parts(limits, func(n int) bool { return n >= 10 && n < 200 }) {
			expect.Equal(t, "is skipped", part.Body == nil, part.From == 10 && part.To == 200)
			skipped += part.Counts.Samples()
		}
		expect.Equal(t, "samples with the skipped ones", skipped, samples)
	}
}

func TestSelectionsOfAdjoiningTimesHaveEachItemOnce(t *testing.T) {
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		r, want, got := rand.New(rand.NewPCG(3, 4)), map[string][]string{}, map[string][]string{}
		var bodies [][]byte
		for at := range int64(5) {
			bodies = append(bodies, wire.Compress(nil, scrapeOfMixedKinds(r, at+10)))
		}
		raw := expect.Value(wire.Decompress(nil, expect.Value(wire.MergeV2(nil, bodies...)), 1<<24))
		if p == wire.V1 {
			raw = expect.Value(wire.ToV1(nil, raw))
		}
		itemsBySeries(t, want, raw, p)
		body, older, newer, plain := scannedWhole(t, raw, p), wire.Everything(), wire.Everything(), wire.Everything()
		older.To, newer.From = 11, 12
		for _, sel := range []wire.Selection{older, newer} {
			part, counts := body.Select(nil, sel)
			itemsBySeries(t, got, part, p)
			expect.Equal(t, "samples", scannedWhole(t, part, p).Counts.Samples(), counts.Samples())
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the two selections differ from the body", p)
		}
		plain.WithoutExemplars, plain.WithoutMetadata, plain.WithoutHistograms = true, true, true
		plain.Except = func(_ int, h wire.Layout) bool { return !h.IsCustom }
		part, _ := body.Select(nil, plain)
		clear(got)
		itemsBySeries(t, got, part, p)
		left := scannedWhole(t, part, p).Counts
		hasCustom := slices.ContainsFunc(got[`{__name__="m7", long="xxxxxxxx"}`], func(s string) bool { return strings.Contains(s, "-53") })
		if left.Exemplars+left.Metadata > 0 || hasCustom || left.Floats != body.Counts.Floats ||
			left.Histograms == 0 || left.Histograms == body.Counts.Histograms {
			t.Errorf("%s: %+v is left of %+v", p, left, body.Counts)
		}
	}
}

// regroupScrapes returns a Regrouper that got each sample of the series in a scrape of its own.
func regroupScrapes(t *testing.T, all []prompb.TimeSeries) *wire.Regrouper {
	t.Helper()
	var g wire.Regrouper
	for n := range all[0].Samples {
		scrape := prompb.WriteRequest{Timeseries: slices.Clone(all)}
		for i := range all {
			scrape.Timeseries[i].Samples = all[i].Samples[n : n+1]
		}
		g.Add(scannedWhole(t, expect.Value(scrape.Marshal()), wire.V1))
	}
	return &g
}

func seriesWithSamples(sample func(scrape int64) prompb.Sample) []prompb.TimeSeries {
	all := make([]prompb.TimeSeries, 3000)
	for i := range all {
		all[i].Labels = []prompb.Label{{Name: "__name__", Value: fmt.Sprint("m", i)}}
		for scrape := range int64(25) {
			all[i].Samples = append(all[i].Samples, sample(scrape))
		}
	}
	return all
}

func TestRegroupingKeepsEachBitOfASample(t *testing.T) {
	const now = 1_800_000_000_000
	r := rand.New(rand.NewPCG(5, 6))
	all := seriesWithSamples(func(scrape int64) prompb.Sample {
		times := []int64{now + 15_000*scrape, now + r.Int64N(1<<33) - 1<<32, now, r.Int64() >> r.IntN(64), -scrape}
		values := []uint64{0, 0x7ff0000000000002, r.Uint64(), r.Uint64() >> r.IntN(64) << r.IntN(64)}
		return prompb.Sample{Timestamp: times[r.IntN(len(times))], Value: math.Float64frombits(values[r.IntN(len(values))])}
	})
	all[0].Samples[0].Timestamp = now
	var got []byte
	limits := wire.PartLimits{Samples: 9000, Decoded: 1 << 20, Stored: 1 << 20}
	for part := range regroupScrapes(t, all).Parts(limits, func(int) bool { return false }) {
		got = append(got, expect.Value(wire.Decompress(nil, part.Body, 1<<20))...)
	}
	want := prompb.WriteRequest{Timeseries: all}
	expect.Equal(t, "the bodies have the same bytes", bytes.Equal(got, expect.Value(want.Marshal())), true)
}

func TestRegrouperKeepsACounterInAFewBytesASample(t *testing.T) {
	g := regroupScrapes(t, seriesWithSamples(func(scrape int64) prompb.Sample {
		return prompb.Sample{Timestamp: 1_800_000_000_000 + 15_000*scrape, Value: float64(1e6 + 100*scrape)}
	}))
	if each := g.Memory() / g.Series(); each > 200 {
		t.Errorf("a series with 25 samples takes %d bytes, want at most 200", each)
	}
}
