package egress_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// backlog commits one batch of 2,000 samples n times. It returns the size of its body.
func backlog(b *testing.B, c *cluster, n int) (stored int) {
	var req prompb.WriteRequest
	for i := range 2000 {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{
				{Name: "__name__", Value: "http_request_duration_seconds_bucket"}, {Name: "instance", Value: "10.0.0." + strconv.Itoa(i%200) + ":9100"},
				{Name: "job", Value: "node"}, {Name: "le", Value: strconv.Itoa(i % 17)}, {Name: "path", Value: fmt.Sprintf("/api/v1/%d", i)},
			},
			Samples: []prompb.Sample{{Timestamp: 1_767_366_245_000 + int64(i), Value: float64(i) * 1.37}},
		})
	}
	raw, err := req.Marshal()
	expect.NoError(b, err)
	body := wire.Compress(nil, raw)
	for range n {
		c.stored("", body, wire.V1, wire.Counts{Series: 2000, Floats: 2000, MinTime: 1, MaxTime: 2})
	}
	return len(body)
}

// BenchmarkDrain drains a backlog of b.N batches of 2,000 samples to a local sink.
func BenchmarkDrain(b *testing.B) {
	for _, shards := range []int{1, 4} {
		b.Run(fmt.Sprintf("shards=%d", shards), func(b *testing.B) {
			var requests atomic.Int64
			sink := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				requests.Add(1)
			}))
			defer sink.Close()
			c := newCluster(b)
			c.operate(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: sink.URL, Time: 1})
			stored := backlog(b, c, b.N)
			d := to("lts")
			d.URL, d.QueueConfig.MaxShards = sink.URL, shards
			e := c.egress(d)
			b.SetBytes(int64(stored))
			b.ReportAllocs()
			b.ResetTimer()
			stop := c.lead(e)
			for {
				changed := c.state.Changed()
				if d, _ := c.state.Destination("lts"); d.Backlog.Entries == 0 {
					break
				}
				<-changed
			}
			b.StopTimer()
			stop()
			b.ReportMetric(float64(b.N)*2000/b.Elapsed().Seconds(), "samples/s")
			b.ReportMetric(float64(b.N)/float64(requests.Load()), "batches/request")
		})
	}
}
