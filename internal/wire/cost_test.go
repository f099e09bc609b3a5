package wire_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const hostileBytesMax = 1 << 20

// hostileBody returns a body that repeats the same fields very often, and so compresses to few bytes. The fuzzer describes it with three
// bytes for each field: its kind, its content, and how often it comes.
func hostileBody(program []byte, p wire.Protocol) []byte {
	var raw, series []byte
	if p == wire.V2 {
		for _, s := range []string{"", "__name__", "m", "l", strings.Repeat("long", 50<<10), "__replica__", "a", "\xff"} {
			raw = append(raw, bytesField(numSymbols, []byte(s))...)
		}
	}
	for ; len(program) >= 3; program = program[3:] {
		field := program[0] % 8
		one := element(p, field, program[1])
		times := []int{1, 1, 1, 10, 300, 5000, 60_000}[program[2]%7]
		times = min(times, 1+(hostileBytesMax-len(raw)-len(series))/(len(one)+1))
		switch {
		case times <= 0:
			return raw
		case field == 7: // the series so far, as often as that
			framed := bytesField(map[wire.Protocol]byte{wire.V1: numSeriesV1, wire.V2: numSeriesV2}[p], series)
			times = min(times, 1+(hostileBytesMax-len(raw))/len(framed))
			raw, series = append(raw, bytes.Repeat(framed, max(1, times))...), series[:0]
		case field == 6: // beside the series
			raw = append(raw, bytes.Repeat(one, times)...)
		default:
			series = append(series, bytes.Repeat(one, times)...)
		}
	}
	return raw
}

// element is one field of a series or of the request.
func element(p wire.Protocol, field, content byte) []byte {
	var text []byte
	if p == wire.V2 {
		text = [][]byte{{}, {1, 2}, {3, 4}, {5, 6}, {1, 4}, {3, 7}, {4, 4}, {100, 1}}[content%8]
	} else {
		text = [][]byte{{}, []byte("\x0a\x08__name__\x12\x01m"), []byte("\x0a\x01l\x12\x01v"), []byte("\x0a\x0b__replica__\x12\x01a")}[content%4]
	}
	switch field {
	case 0, 1:
		return bytesField(numLabels, text)
	case 2:
		return bytesField(numSamples, bytes.Repeat([]byte{16, 1}, int(content%3)))
	case 3, 4: // an exemplar, or a histogram of spans
		return bytesField(field, bytesField([]byte{1, 11, 12}[content/8%3], text))
	case 5:
		return bytesField(numMetadataV2, []byte{24, content % 8})
	case 6:
		return bytesField([]byte{3, 4, 15}[content%3], nil)
	}
	return nil
}

// FuzzCost checks that memory and sizes stay below a multiple of a request's decoded size. It looks at the memory for reading the request,
// at the stored bodies, and at the bodies for a destination.
func FuzzCost(f *testing.F) {
	for _, program := range []string{
		"\x07\x00\x06",                                     // empty series
		"\x06\x01\x06\x00\x01\x00\x07\x00\x00",             // symbols
		"\x06\x02\x06\x06\x00\x06",                         // unknown fields and metadata
		"\x00\x01\x00\x02\x01\x00\x04\x02\x05\x07\x00\x00", // exemplars that share a text
		"\x00\x01\x00\x02\x01\x00\x03\x02\x05\x07\x00\x03", // the same in 1.0
		"\x00\x01\x00\x02\x01\x00\x04\x02\x03\x07\x00\x05", // many series with some of them
		"\x00\x01\x00\x00\x02\x00\x02\x01\x00\x07\x00\x05", // labels that do
		"\x00\x01\x00\x02\x01\x00\x05\x04\x00\x07\x00\x05", // metadata that does
		"\x00\x01\x00\x02\x00\x06\x07\x00\x00",             // samples of one series
		"\x00\x01\x00\x02\x00\x06\x04\x01\x06\x07\x00\x00", // and exemplars
		"\x00\x01\x00\x07\x00\x06",                         // series without samples
		"\x00\x01\x06\x07\x00\x00",                         // references
		"\x00\x01\x00\x03\x08\x06\x07\x00\x00",             // spans of a histogram
		"\x00\x01\x00\x00\x03\x00\x02\x01\x00\x07\x00\x06", // replica labels
	} {
		f.Add([]byte(program), false)
		f.Add([]byte(program), true)
	}
	f.Fuzz(func(t *testing.T, program []byte, v2 bool) {
		p := wire.V1
		if v2 {
			p = wire.V2
		}
		checkCost(t, hostileBody(program, p), p)
	})
}

// readFactor is up to how many times its decoded size a body takes in memory while it is read. An empty series has two bytes and is
// remembered by a hundred.
const readFactor = 128

// outMax is the most memory that a step may allocate for one entry on its way to a destination.
const outMax = 16 * wire.WrittenOutMax

// checkCost does with a body what ingest does, and with the stored bodies what egress does.
func checkCost(t *testing.T, raw []byte, p wire.Protocol) {
	t.Helper()
	const some = 1 << 20
	within := func(what string, most int, fn func() error) (err error) {
		t.Helper()
		if n := expect.Allocated(func() { err = fn() }); n > most {
			t.Fatalf("%s: %d bytes were allocated for a body of %d, want at most %d", what, n, len(raw), most)
		}
		return err
	}
	var r wire.Request
	// A list that grows is copied, so twice of what it takes in the end is allocated.
	if within("scan", some+2*readFactor*len(raw), func() error { return r.Scan(raw, p, pairs) }) != nil {
		return
	}
	if r.Memory() > some+readFactor*len(raw) {
		t.Fatalf("%d bytes are remembered of %d", r.Memory(), len(raw))
	}
	parts, err := r.Parts(nil, true, 0)
	expect.NoError(t, err)
	step := func(what string, fn func() error) {
		t.Helper()
		if err := within(what, outMax, fn); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	stored, sent := 0, 0
	for _, part := range parts {
		entry, err := wire.Decompress(nil, part.Body, 1<<30)
		expect.NoError(t, err)
		old, again := entry, wire.Request{MaxStored: wire.Unbounded}
		if p == wire.V2 {
			step("convert", func() (err error) { old, err = wire.ToV1(nil, entry); return err })
		}
		step("merge", func() error { _, err := merges[p](nil, part.Body, part.Body); return err })
		step("scan an entry", func() error { return again.Scan(entry, p, wire.Labels{}) })
		step("relabel", func() error {
			_, _, err := again.Relabel(nil, nil, func(l []wire.Label) ([]wire.Label, bool) { return l, true })
			return err
		})
		step("hash", func() error {
			for i := range again.Series {
				again.SeriesHash(i, wire.Labels{})
			}
			return nil
		})
		stored, sent = stored+len(part.Body), sent+len(old)
	}
	texts := wire.WrittenOutMax + wire.WrittenOutFactor*len(raw)
	if most := texts + 4*len(raw) + some; stored > most || sent > most+texts {
		t.Fatalf("%d bytes are stored and %d sent as 1.0 for a body of %d, want at most %d and %d", stored, sent, len(raw), most, most+texts)
	}
}

// A request with a million symbols may be divided among thousands of sources. The cost of a part must not depend on all symbols.
func TestPartsOfManySymbols(t *testing.T) {
	const parts = 1000
	raw := hostileBody([]byte("\x00\x01\x00\x00\x02\x00\x02\x01\x00\x07\x00\x03"), wire.V2) // series with a label of 200 KB
	symbolsEnd := len(hostileBody(nil, wire.V2))
	raw = slices.Insert(raw, symbolsEnd, bytes.Repeat(bytesField(numSymbols, nil), 1<<20)...)
	r := scanned(t, raw, wire.V2, pairs)
	if n := expect.Allocated(func() {
		for range parts {
			if _, err := r.Parts([]int32{0}, false, 0); err != nil {
				t.Fatal(err)
			}
		}
	}); n > parts*(64<<10) {
		t.Errorf("%d bytes were allocated for %d parts", n, parts)
	}
}

// Names of a series are compared with each other only as long as they fit an entry: a few kilobytes could name two long symbols a million
// times, and keep a processor busy for minutes.
func TestLongNamesAreComparedInLimitedTime(t *testing.T) {
	name := strings.Repeat("a", 200<<10)
	series := []writev2.TimeSeries{{LabelsRefs: slices.Repeat([]uint32{1, 0, 2, 0}, 1000)}}
	raw := []byte(encoded(&writev2.Request{Symbols: []string{"", name, name}, Timeseries: series}))
	r := scanned(t, raw, wire.V2, pairs)
	var read int
	if _, err := fmt.Sscanf(r.Series[0].Detail, "series 0: its labels take %d bytes", &read); err != nil || read > 3*len(name) {
		t.Errorf("%d bytes of names were read, %v: %s", read, err, r.Series[0].Detail)
	}
}
