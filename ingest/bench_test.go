package ingest_test

import (
	"encoding/binary"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

const (
	benchSamples = 2000
	// benchBuffered is how many requests of a standby are buffered while more come: 64 MB.
	benchBuffered = 2000
)

// bench returns a cluster of one node, which leads until the benchmark ends.
func bench(b *testing.B) *cluster {
	c := newCluster(b, 1)
	c.leading().lead()
	b.Cleanup(c.leading().resign)
	for !c.leading().Leads() {
		time.Sleep(time.Millisecond)
	}
	return c
}

// typicalBody looks like what Prometheus sends: sorted labels, few names, many instances.
func typicalBody(b *testing.B, at time.Time, samples int, replica string) []byte {
	var list []prompb.TimeSeries
	for i := range samples {
		labels := []string{"__name__", fmt.Sprintf("node_network_receive_bytes_%d_total", i%100)}
		if replica != "" {
			labels = append(labels, "__replica__", replica)
		}
		list = append(list, series(at, append(labels, "cluster", "eu-west-1", "device", fmt.Sprintf("eth%d", i%4),
			"instance", fmt.Sprintf("10.0.%d.%d:9100", i/250, i%250), "job", "node")...))
		list[i].Samples[0].Value = float64(i) * 1.1
	}
	return bodyV1(b, list...)
}

// BenchmarkHandler is one request of 2000 samples from ServeHTTP to the state machine and back, without HTTP's own cost and without a disk.
// Every body has a number of its own, as equal ones are duplicates.
func BenchmarkHandler(b *testing.B) {
	for _, tt := range []struct {
		name, replica, query string
		standby              bool
	}{
		{name: "url", query: "highlander_group=g&highlander_source=a"},
		{name: "url-strip", query: "highlander_group=g&highlander_source=a", replica: "a"},
		{name: "labels", replica: "a"},
		{name: "url-standby", query: "highlander_group=eu-west-1&highlander_source=b", standby: true},
		{name: "labels-standby", replica: "b", standby: true},
	} {
		b.Run(tt.name, func(b *testing.B) {
			c, want := bench(b), 204
			if tt.standby {
				c.expect(204, typicalBody(b, c.now(), 1, "a"))
				want = 202
			}
			body, number := numbered(b, typicalBody(b, c.now(), benchSamples, tt.replica))
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			b.ResetTimer()
			before := cpuTime(b)
			for i := range b.N {
				binary.LittleEndian.PutUint64(number, uint64(i))
				c.expect(want, body, query(tt.query))
				if tt.standby && i >= benchBuffered { // as if the current source had passed it
					ingest.DropOldest(c.leading().Handler, fsm.GroupID{Name: "eu-west-1"}, "b")
				}
			}
			b.ReportMetric(float64((cpuTime(b)-before).Nanoseconds())/float64(b.N)/benchSamples, "cpu-ns/sample")
		})
	}
}

// cpuTime is what the process has used of the processors: unlike the clock, it is not moved by others on the machine.
func cpuTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	expect.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// numbered appends an unknown field to a block's message, as a literal of its own, and returns where its eight bytes are.
func numbered(b *testing.B, block []byte) (body, number []byte) {
	size, n := binary.Uvarint(block)
	if n <= 0 {
		b.Fatal("not a snappy block")
	}
	body = binary.AppendUvarint(nil, size+9)
	body = append(body, block[n:]...)
	body = append(body, 8<<2, 15<<3|1) // a literal of nine bytes; field 15, eight bytes
	body = append(body, make([]byte, 8)...)
	return body, body[len(body)-8:]
}

// BenchmarkSwitchover is a switchover with 100,000 series of which the margin holds six samples each: cutoffs from the log, then half a
// minute of buffered samples through them, and the first live request.
func BenchmarkSwitchover(b *testing.B) {
	const requests, scrapes = 50, 6
	for range b.N {
		b.StopTimer()
		c := bench(b)
		at := c.now().Add(-time.Minute)
		for range scrapes {
			for standby, source := range []string{"a", "b"} {
				for i := range requests {
					c.expect(204-2*standby, typicalBody(b, at, benchSamples, fmt.Sprint("r", i)), by("g", source))
				}
				at = at.Add(7 * time.Second)
			}
		}
		c.operate(fsm.OpPromote, "b")
		b.StartTimer()
		before := cpuTime(b)
		for current := ""; current != "b"; current, _, _ = c.Current(groupG) {
			time.Sleep(time.Millisecond)
		}
		c.expect(204, typicalBody(b, c.now(), 1, ""), by("g", "b"))
		b.ReportMetric((cpuTime(b) - before).Seconds(), "cpu-s/switchover")
	}
}
