package fill_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// BenchmarkReplay adds two million series to a table, as a new leader does. Reading the requests is not a part of it: one
// scanned request gets other hashes each time.
func BenchmarkReplay(b *testing.B) {
	const series, ofRequest = 2_000_000, 2000
	var request prompb.WriteRequest
	for i := range ofRequest {
		request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{
				{Name: "__name__", Value: fmt.Sprint("work_", i%50, "_total")},
				{Name: "instance", Value: fmt.Sprint("host-", i/50)},
				{Name: "job", Value: "app"},
			},
			Samples: []prompb.Sample{{Value: 1, Timestamp: 1_800_000_000_000}},
		})
	}
	body := fill.Body{Request: new(wire.Request), Hashes: make([]uint64, ofRequest), Believed: math.MaxInt64}
	expect.NoError(b, body.Scan(expect.Value(request.Marshal()), wire.V1, wire.Labels{}))
	var memory fill.Memory
	memory.SetMax(1 << 30)
	for b.Loop() {
		table := fill.New(&memory, "a", 0)
		for first := 0; first < series; first += ofRequest {
			for i := range body.Hashes {
				hash := uint64(first+i+1) * 0x9e3779b97f4a7c15
				body.Hashes[i] = (hash ^ hash>>32) * 0x9e3779b97f4a7c15
			}
			table.Replay(body, "a", fill.FromCurrent)
		}
		expect.Equal(b, "the series", table.Series(), series)
		table.Close()
	}
}
