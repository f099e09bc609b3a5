package wire_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// noisyV1 is a request that hardly compresses: one series with many samples, then many with one.
func noisyV1(samples, series int) *prompb.WriteRequest {
	rnd := rand.New(rand.NewPCG(1, 2))
	req := &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "up", Help: "Help."}}}
	long := prompb.TimeSeries{Labels: []prompb.Label{{Name: "__name__", Value: "long"}, {Name: "__replica__", Value: "a"}}}
	for i := range samples {
		long.Samples = append(long.Samples, prompb.Sample{Value: rnd.Float64(), Timestamp: testTime + int64(i)})
	}
	for i := range 3 {
		long.Exemplars = append(long.Exemplars, prompb.Exemplar{Value: float64(i), Timestamp: testTime})
	}
	req.Timeseries = append(req.Timeseries, long)
	for range series {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: fmt.Sprintf("m%x", rnd.Uint64())}, {Name: "__replica__", Value: "a"}},
			Samples: []prompb.Sample{{Value: rnd.Float64(), Timestamp: testTime}},
		})
	}
	return req
}

func TestPartsOfLargeRequestV1(t *testing.T) {
	expect.Slow(t)
	raw := []byte(encoded(noisyV1(40_000, 30_000)))
	r := scanned(t, raw, wire.V1, pairs)
	parts := checkParts(t, r, decoded(t, raw, wire.V1), pairs, wire.DefaultMaxStored)
	total := 0
	for i, p := range parts {
		total += len(p.Body)
		if p.Counts.Metadata > 0 != (i == 0) {
			t.Errorf("part %d holds metadata: %v", i, p.Counts.Metadata)
		}
	}
	if least := total/wire.DefaultMaxStored + 1; len(parts) > 2*least {
		t.Errorf("%d parts for %d bytes, %d would do", len(parts), total, least)
	}
}

func TestPartsByPick(t *testing.T) {
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		raw := request(p, []string{"__name__", "a"}, []string{"x", "nameless"}, []string{"__name__", "c"}, []string{"__name__", "d"})
		if p == wire.V1 {
			raw = append(raw, bytesField(numMetadataV1, nil)...)
		}
		r := scanned(t, raw, p, pairs)
		parts, err := r.Parts([]int32{3, 1, 0}, false, 0)
		if err != nil || len(parts) != 1 {
			t.Fatalf("%d parts, %v", len(parts), err)
		}
		body, _ := unpack(t, parts[0].Body, p)
		again := scanned(t, body, p, pairs)
		got := fmt.Sprint(again.Labels(0, nil), again.Labels(1, nil), len(again.Series), again.Counts.Metadata)
		if want := "[{__name__ d}] [{__name__ a}] 2 0"; got != want {
			t.Errorf("%s: %s, expected %s", p, got, want)
		}
		if parts, err := r.Parts([]int32{}, false, 0); err != nil || len(parts) != 0 {
			t.Errorf("%s: nothing picked gives %d parts, %v", p, len(parts), err)
		}
	}
}

// Parts fails only if maxStored is smaller than the MaxStored that Scan used.
func TestPartsFailOnlyForSmallerSize(t *testing.T) {
	r := scanned(t, request(wire.V1, []string{"__name__", "a"}), wire.V1, pairs)
	if _, err := r.Parts(nil, true, 10); !errors.Is(err, wire.ErrUncuttable) {
		t.Fatal(err)
	}
	expect.NoError(t, r.Scan(bytesField(numMetadataV1, bytesField(2, []byte("up"))), wire.V1, pairs))
	if _, err := r.Parts(nil, true, 3); !errors.Is(err, wire.ErrUncuttable) {
		t.Fatal(err)
	}
}

// Receivers refuse a 2.0 series without a sample, so exemplars are never alone where samples are left.
func TestExemplarsAreNotAlone(t *testing.T) {
	raw := encodeAs(wire.V2, noisyV1(200, 0), writev2.Metadata{}, "")
	r := wire.Request{MaxStored: 1000}
	expect.NoError(t, r.Scan(raw, wire.V2, pairs))
	parts := checkParts(t, &r, decoded(t, raw, wire.V2), pairs, 1000)
	for i, p := range parts {
		if p.Counts.Samples() == 0 || len(parts) < 3 {
			t.Errorf("part %d of %d: %+v", i, len(parts), p.Counts)
		}
	}
}
