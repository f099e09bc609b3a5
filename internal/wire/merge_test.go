package wire_test

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestMergeV1Refuses(t *testing.T) {
	if _, err := wire.MergeV1(nil, nil); err == nil {
		t.Error("a body without a length was merged")
	}
	half := binary.AppendUvarint(nil, 1<<31)
	if _, err := wire.MergeV1(nil, half, half); !errors.Is(err, wire.ErrTooLarge) {
		t.Errorf("a sum beyond 32 bits: %v", err)
	}
}

func TestMergeV2Refuses(t *testing.T) {
	good := wire.Compress(nil, request(wire.V2, []string{"__name__", "up"}))
	for name, body := range map[string][]byte{
		"not snappy": []byte("x"),
		"damage":     wire.Compress(nil, []byte{0}),
		"bad series": wire.Compress(nil, request(wire.V2, []string{"job", "nameless"})),
	} {
		if _, err := wire.MergeV2(nil, good, body); err == nil || !strings.Contains(err.Error(), "body 1 of a merge") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got, err := wire.MergeV2(nil, good); err != nil || string(got) != string(good) {
		t.Errorf("a single body: %v", err)
	}
}

func TestFamilyOf(t *testing.T) {
	for _, c := range []struct {
		name string
		kind writev2.Metadata_MetricType
		want string
	}{
		{"x_bucket", 3, "x"}, {"x_sum", 3, "x"}, {"x_count", 3, "x"}, {"x", 3, "x"},
		{"x_gcount", 4, "x"}, {"x_sum", 5, "x"}, {"x_bucket", 5, "x_bucket"},
		{"x_total", 1, "x_total"}, {"x_count", 2, "x_count"}, {"_count", 5, "_count"},
	} {
		series := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: c.name}}, Samples: []prompb.Sample{{Value: 1}}}
		raw := encodeAs(wire.V2, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{series}}, writev2.Metadata{Type: c.kind}, "")
		var got prompb.WriteRequest
		expect.NoError(t, got.Unmarshal(expect.Value(wire.ToV1(nil, raw))))
		if len(got.Metadata) != 1 || got.Metadata[0].MetricFamilyName != c.want {
			t.Errorf("%s of type %d: %v, expected %s", c.name, c.kind, got.Metadata, c.want)
		}
	}
}

// Metadata of all series of a family becomes one entry.
func TestToV1Metadata(t *testing.T) {
	out, err := wire.ToV1(nil, typical(wire.V2, 80))
	expect.NoError(t, err)
	family := prompb.MetricMetadata{MetricFamilyName: "http_request_duration_seconds_1", Help: "How long requests took.", Type: 1}
	if got := decoded(t, out, wire.V1); len(got.series) != 80 || len(got.metadata) != 2 || got.metadata[1] != encoded(&family) {
		t.Fatalf("%d series, metadata %q", len(got.series), got.metadata)
	}
}
