package fill_test

import (
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const interval = 15_000

// bodyOf scans a request. Sample times up to believed count.
func bodyOf(t *testing.T, req *prompb.WriteRequest, believed int64) fill.Body {
	scan := &wire.Request{MaxStored: wire.Unbounded}
	expect.NoError(t, scan.Scan(expect.Value(req.Marshal()), wire.V1, wire.Labels{}))
	return fill.Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{}), Believed: believed}
}

// scrape returns a request with one sample of each series from 0 to n.
func scrape(t *testing.T, n int, at int64) fill.Body {
	var req prompb.WriteRequest
	for i := range n {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: "m"}, {Name: "n", Value: strconv.Itoa(i)}},
			Samples: []prompb.Sample{{Timestamp: at, Value: 1}},
		})
	}
	return bodyOf(t, &req, at)
}

// shard returns a request with a sample of one metric of a pod, for each time.
func shard(t *testing.T, metric string, value float64, times ...int64) fill.Body {
	var req prompb.WriteRequest
	for _, at := range times {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: metric}, {Name: "instance", Value: "pod"}, {Name: "job", Value: "app"}},
			Samples: []prompb.Sample{{Timestamp: at, Value: value}},
		})
	}
	return bodyOf(t, &req, 1000*interval)
}

// rounds returns the times of a server's scrapes, from one round to another.
func rounds(first, last, offset int64) (times []int64) {
	for round := first; round <= last; round++ {
		times = append(times, round*interval+offset)
	}
	return times
}

// Both servers catch up after an outage, during which the pod began. It was not ready at first, and one of its series began
// later than the others.
func TestNewTargetKeepsItsSamplesIfTheShardOfUpComesLast(t *testing.T) {
	const standbyOffset = 8000
	var memory fill.Memory
	memory.SetMax(64 << 20)
	table := fill.New(&memory, "a", 0)
	defer table.Close()
	admit := func(metric string, first int64) {
		body := shard(t, metric, 1, rounds(first, 20, 0)...)
		table.Inspect(body)
		result := expect.Value(table.Admit(body, true))
		expect.Equal(t, "samples that are left out of "+metric, result.LeftOut, 0)
	}
	hold := func(metric string, first int64) {
		table.Hold(shard(t, metric, 1, rounds(first, 20, standbyOffset)...), "b", &standby.Item{}, 0)
	}

	admit("early", 10)
	table.Hold(shard(t, "up", 0, rounds(7, 8, standbyOffset)...), "b", &standby.Item{}, 0)
	hold("up", 10)
	hold("early", 10)
	hold("usual", 10)
	table.Hold(shard(t, "gone", 1, rounds(10, 15, standbyOffset)...), "b", &standby.Item{}, 0)
	hold("late", 16)
	admit("late", 16)
	admit("up", 10)
	admit("usual", 10)
}

// expire lets one period of Expire pass, and returns the number of its steps.
func expire(table *fill.Table) (steps int) {
	for steps = 1; !table.Expire() && steps < 1000; {
		steps++
	}
	return steps
}

// The lists of so many series lie outside the heap. They keep their contents when they grow and when they are compacted.
func TestLargeTableGrowsAndShrinks(t *testing.T) {
	const all, staying = 80_000, 40_000
	var memory fill.Memory
	memory.SetMax(64 << 20)
	table := fill.New(&memory, "a", 0)
	for n := range int64(3) {
		table.Replay(scrape(t, all, (n+1)*interval), "a", fill.FromCurrent)
	}
	expect.Equal(t, "series", table.Series(), all)
	table.Hold(scrape(t, staying, 4*interval), "b", &standby.Item{}, 0)
	before := memory.Used()
	for range 20 {
		expire(table)
	}
	expect.Equal(t, "series with a held sample stay", table.Series(), staying)
	if memory.Used() >= before {
		t.Errorf("%d bytes after half of the series have expired, %d before", memory.Used(), before)
	}

	next := scrape(t, staying, 5*interval)
	table.Inspect(next)
	fills := expect.Value(table.Admit(next, true)).Fills
	expect.Equal(t, "fills", len(fills), staying)
	for i, f := range fills {
		if f.Series != i || f.Time != 4*interval || f.Source != "b" {
			t.Fatalf("fill %d is %+v", i, f)
		}
	}
	table.Close()
	expect.Equal(t, "bytes after Close", memory.Used(), 0)
}
