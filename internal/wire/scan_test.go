package wire_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// The random tests check the reasons. Here are their texts for people, which stay short.
func TestDetailsOfReasons(t *testing.T) {
	for _, c := range []struct {
		labels         []string
		reason, detail string
	}{
		{[]string{"job", "a"}, wire.ReasonMissingName, "__name__"},
		{[]string{"__name__", "", "job", "a"}, wire.ReasonEmptyName, "empty"},
		{[]string{"__name__", "up", "a", "1", "a", "1"}, wire.ReasonDuplicateLabel, `"a" occurs twice in metric "up"`},
		{[]string{"__name__", "up", "a", "1", "b", "2", "a", "3"}, wire.ReasonDuplicateLabel, `"a" occurs twice in metric "up"`},
		{[]string{"", "1", "__name__", "up"}, wire.ReasonEmptyLabelName, `in metric "up"`},
		{[]string{"__name__", "up", "b\xc3", "x"}, wire.ReasonInvalidUTF8, "not valid UTF-8"},
		{[]string{"__name__", "up", "job", strings.Repeat("x", wire.DefaultMaxStored)}, wire.ReasonLabelsTooLong, "an entry has room for"},
	} {
		for _, p := range []wire.Protocol{wire.V1, wire.V2} {
			s := scanned(t, request(p, c.labels), p, wire.Labels{}).Series[0]
			if s.Reason != c.reason || !strings.Contains(s.Detail, c.detail) || len(s.Detail) > 300 {
				t.Errorf("%s %.80q: %q %q, expected %q %q", p, c.labels, s.Reason, s.Detail, c.reason, c.detail)
			}
		}
	}
}

func TestSeriesTooLong(t *testing.T) {
	huge := prompb.Histogram{Count: &prompb.Histogram_CountInt{}, PositiveSpans: []prompb.BucketSpan{{Length: 1 << 18}}, PositiveDeltas: make([]int64, 1<<18)}
	labels := []prompb.Label{{Name: "__name__", Value: "up"}}
	many := make([]prompb.Sample, 1<<16)
	for i := range many {
		many[i] = prompb.Sample{Timestamp: testTime + int64(i), Value: float64(i) * 1.1}
	}
	for name, c := range map[string]struct {
		ts     prompb.TimeSeries
		reason string
	}{
		"many samples can be cut": {prompb.TimeSeries{Labels: labels, Samples: many}, ""},
		"one histogram cannot":    {prompb.TimeSeries{Labels: labels, Histograms: []prompb.Histogram{huge}}, wire.ReasonSampleTooLong},
		"nor one exemplar": {prompb.TimeSeries{Labels: labels, Exemplars: []prompb.Exemplar{{Labels: make([]prompb.Label, 1<<17)}}},
			wire.ReasonSampleTooLong},
		"nor half of a label value": {
			prompb.TimeSeries{Labels: append(labels, prompb.Label{Name: "x", Value: strings.Repeat("x", 1<<18)}), Samples: many},
			wire.ReasonLabelsTooLong},
	} {
		t.Run(name, func(t *testing.T) {
			raw := []byte(encoded(&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{c.ts}}))
			var r *wire.Request
			memory := expect.Allocated(func() { r = scanned(t, raw, wire.V1, wire.Labels{}) })
			if s := r.Series[0]; s.Reason != c.reason || memory > 64<<10 { // the buckets would take 2 MiB
				t.Fatalf("%q (%s) with %d bytes of memory, expected %q, and no bucket in memory", s.Reason, s.Detail, memory, c.reason)
			}
		})
	}
}

func TestDamageNamesPlaceAndExpectation(t *testing.T) {
	good := request(wire.V1, []string{"__name__", "up"})
	v2 := request(wire.V2, []string{"__name__", "up"})
	for _, c := range []struct {
		name string
		raw  []byte
		p    wire.Protocol
		text string
	}{
		{"cut off", good[:len(good)-3], wire.V1,
			"remote write 1.0 body is damaged at byte 0: expected field 1 of 34 bytes, got the end of its message at byte 33"},
		{"not protobuf", []byte("{\"streams\": []}"), wire.V1, "damaged at byte 0: expected a field of wire type 0, 1, 2 or 5, got type 3"},
		{"tag zero in a series", []byte{0x0a, 2, 0x02, 0}, wire.V1, "damaged at byte 2: expected a field number above zero, got 0"},
		{"endless number", []byte("\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), wire.V1, "got a number of more than ten bytes"},
		{"series of wrong type", []byte{0x08, 1}, wire.V1, "expected a series, got wire type 0"},
		{"sample cut off", []byte{0x0a, 4, 0x12, 2, 0x09, 1}, wire.V1,
			"damaged at byte 4: expected field 1 of 8 bytes, got the end of its message at byte 6"},
		{"timestamp of wrong type", []byte{0x0a, 11, 0x12, 9, 0x11, 0, 0, 0, 0, 0, 0, 0, 0}, wire.V1,
			"expected a sample's timestamp, got wire type 1"},
		{"label of wrong type", []byte{0x0a, 2, 0x08, 1}, wire.V1,
			"expected labels, samples, exemplars, histograms or metadata of a series, got wire type 0"},
		{"first symbol", []byte{0x22, 1, 'a'}, wire.V2, `damaged at byte 2: expected an empty first symbol, got "a"`},
		{"line break in the first symbol", []byte{0x22, 2, 'a', '\n'}, wire.V2, "got \"a\uFFFD\""},
		{"packed number cut off", []byte{0x2a, 5, 0x0a, 1, 0x80, 0x01, 0x00}, wire.V2, "expected packed numbers that end with their field"},
		{"symbol after a series", []byte{0x22, 0, 0x2a, 0, 0x22, 1, 'a'}, wire.V2,
			"damaged at byte 4: expected all symbols before the first series"},
		{"1.0 as 2.0", good, wire.V2, "the Content-Type says remote write 2.0, but the body is a remote write 1.0 message"},
		{"2.0 as 1.0", v2, wire.V1, "the Content-Type says remote write 1.0, but the body is a remote write 2.0 message"},
		{"metadata too long", append([]byte{0x1a, 0x84, 0x80, 0x20, 0x22, 0x80, 0x80, 0x20}, make([]byte, 1<<19)...), wire.V1,
			"expected metadata and unknown fields that fit an entry"},
	} {
		var r wire.Request
		err := r.Scan(c.raw, c.p, pairs)
		if err == nil || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v, expected %q", c.name, err, c.text)
		}
	}
	if err := new(wire.Request).Scan(nil, 3, wire.Labels{}); err == nil {
		t.Error("an unknown protocol was accepted")
	}
}

// Positions have 32 bits. The memory is only reserved, never touched.
func TestTooLargeForPositions(t *testing.T) {
	raw, err := syscall.Mmap(-1, 0, 1<<31, syscall.PROT_READ, syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_NORESERVE)
	expect.NoError(t, err)
	defer func() { _ = syscall.Munmap(raw) }()
	if err := new(wire.Request).Scan(raw, wire.V1, wire.Labels{}); !errors.Is(err, wire.ErrTooLarge) {
		t.Fatal(err)
	}
}
