package fill_test

import (
	"fmt"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// BenchmarkSiblings compares the CPU time for a pair whose targets share `job` and `instance` with that for distinct
// targets. One target is replaced at each scrape. The time includes scanning the requests, and building the table.
func BenchmarkSiblings(b *testing.B) {
	for _, targets := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprint("targets=", targets), func(b *testing.B) {
			var shared, distinct time.Duration
			for b.Loop() {
				distinct += timeChurn(b, targets, func(pod int) string { return fmt.Sprint("host-", pod) })
				shared += timeChurn(b, targets, func(int) string { return "host-all" })
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(shared)/float64(b.N*2*churnScrapes*targets*churnSeries), "ns/sample")
			b.ReportMetric(float64(shared)/float64(distinct), "shared/distinct")
		})
	}
}

const churnScrapes, churnSeries, churnInterval = 20, 20, 30_000

// timeChurn returns the CPU time that a table needs for the scrapes of a pair.
func timeChurn(b *testing.B, targets int, instanceOf func(pod int) string) (used time.Duration) {
	var memory fill.Memory
	memory.SetMax(1 << 30)
	table := fill.New(&memory, "a", 0)
	defer table.Close()
	body := fill.Body{Request: new(wire.Request), Believed: math.MaxInt64}
	for turn := range 2 * churnScrapes {
		at, oldest := int64(1_800_000_000_000+turn*churnInterval/2), turn/2
		for first := oldest; first < oldest+targets; first += 100 {
			raw := churnRequest(first, at, targets, instanceOf)
			before := cpuTime(b)
			expect.NoError(b, body.Scan(raw, wire.V1, wire.Labels{}))
			body.Hashes = body.AppendHashes(body.Hashes[:0], wire.Labels{})
			if turn%2 == 0 {
				table.Inspect(body)
				expect.Value(table.Admit(body, true))
			} else {
				table.Hold(body, "b", new(standby.Item), 0)
			}
			used += cpuTime(b) - before
		}
	}
	expect.Equal(b, "the series", table.Series(), (targets+churnScrapes-1)*churnSeries)
	return used
}

// churnRequest returns one scrape of a hundred pods.
func churnRequest(first int, at int64, targets int, instanceOf func(pod int) string) []byte {
	var request prompb.WriteRequest
	for pod := first; pod < first+100; pod++ {
		for i := range churnSeries {
			name := "up"
			if i < churnSeries-1 {
				name = fmt.Sprint("work_", i, "_total")
			}
			request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
				Labels: []prompb.Label{
					{Name: "__name__", Value: name}, {Name: "instance", Value: instanceOf(pod)}, {Name: "job", Value: "app"},
					{Name: "namespace", Value: fmt.Sprint("team-", pod%7)}, {Name: "pod", Value: fmt.Sprint("app-", pod)},
				},
				Samples: []prompb.Sample{{Value: 1, Timestamp: at + int64(pod%targets*churnInterval/2/targets)}},
			})
		}
	}
	return expect.Value(request.Marshal())
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	expect.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
