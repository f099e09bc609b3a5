package egress_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/golang/snappy"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// A batch that cannot be read or sent is dropped and counted. The batches before and after it are delivered.
func TestUnsendableBatchesAreDropped(t *testing.T) {
	damaged := snappy.Encode(nil, []byte{0x0a, 9})
	for name, change := range map[string]func(*egress.Destination){
		"joined": func(*egress.Destination) {},
		"relabeled": func(d *egress.Destination) {
			d.WriteRelabelConfigs = rules(t, "{source_labels: [__name__], action: drop, regex: none}")
		},
		"as 2.0": func(d *egress.Destination) { d.ProtobufMessage = config.MessageV2 },
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, nil)
			s.strict = true
			d := to("lts")
			change(&d)
			lost := uint64(0)
			store := func(body []byte, p wire.Protocol, samples uint32) {
				c.stored("", body, p, wire.Counts{Series: 1, Floats: samples, MinTime: 1, MaxTime: 1})
				lost += uint64(samples)
			}
			for i := range 6 {
				c.batch("", int64(i+1), "a", "b")
				c.batchV2(int64(i+1), "c", "d")
				if i%2 == 1 {
					store(damaged, wire.V1, 3)
					store([]byte("\x20no block"), wire.V1, 4)
					store(damaged, wire.V2, 5)
				}
			}
			c.batch("", 9, "a", "b")
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			got := c.deliver(t, d)
			runtime.ReadMemStats(&after)
			if got.Dropped[egress.DroppedUnsendable] != lost || got.Delivered != 26 || got.DeadLetter != 0 {
				t.Errorf("%+v, want %d dropped and the others delivered", got, lost)
			}
			if n := after.TotalAlloc - before.TotalAlloc; n > 200<<20 {
				t.Errorf("%d bytes were allocated", n)
			}
			s.check(t, 26)
		})
	}
}

// Several small 2.0 batches would be very large as 1.0. When the destination accepts only 1.0, they are divided among several requests.
func TestFallBackToOnePointZeroStaysSmall(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, func(w *write) answer {
			if w.protocol == wire.V2 {
				w.samples = nil
				return answer{status: 415}
			}
			if w.size > requestBytes {
				t.Errorf("a request of %d bytes", w.size)
			}
			return ok
		})
		exemplars := slices.Repeat([]writev2.Exemplar{{LabelsRefs: []uint32{3, 4}}}, 300) // they share a text, which 1.0 repeats: 150 KB
		for i := range 800 {
			c.write("", &writev2.Request{
				Symbols: []string{"", "__name__", fmt.Sprint("m", i), "l", strings.Repeat("\U0001f600", 127)},
				Timeseries: []writev2.TimeSeries{{
					LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Timestamp: 1}}, Exemplars: exemplars}},
			})
		}
		d := to("lts")
		d.ProtobufMessage = config.MessageV2
		c.deliver(t, d)
		s.check(t, 800)
	})
}

// Batches with very many short series are sent, each in requests of its own. Each series takes about a hundred bytes of memory, however
// short it is, and whether it has samples or not.
func TestShortSeriesAreSent(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		protocol      wire.Protocol
		begin, series string
		samples       uint64 // of each series
	}{
		"1.0":                  {wire.V1, "", "\x0a\x11\x0a\x0d\x0a\x08__name__\x12\x01m\x12\x00", 1},
		"1.0, without samples": {wire.V1, "", "\x0a\x0f\x0a\x0d\x0a\x08__name__\x12\x01m", 0},
		"2.0":                  {wire.V2, "\x22\x00\x22\x08__name__\x22\x01m", "\x2a\x06\x0a\x02\x01\x02\x12\x00", 1},
	} {
		run(t, name, func(t *testing.T) {
			raw := tt.begin + strings.Repeat(tt.series, 200_000)
			c, _ := newRig(t, func(w *write) answer {
				if w.size > len(raw)+2 {
					t.Errorf("a request of %d bytes, a batch has %d", w.size, len(raw)+2)
				}
				return ok
			})
			for i := range 3 {
				c.raw("", append([]byte(raw), 0x78, byte(i)), tt.protocol) // an unknown field makes it another one
			}
			d := to("lts")
			d.ProtobufMessage = messageOf(tt.protocol)
			d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend, d.QueueConfig.MaxBytesPerSend = 2, 1<<20, 32<<20
			if got := c.deliver(t, d); got.Delivered != 600_000*tt.samples {
				t.Errorf("%+v, want all delivered", got)
			}
		})
	}
}
