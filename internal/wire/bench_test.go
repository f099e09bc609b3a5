package wire_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func BenchmarkV1(b *testing.B) { benchSteps(b, wire.V1) }
func BenchmarkV2(b *testing.B) { benchSteps(b, wire.V2) }

// benchSteps runs each step of the hot path with a request of 2000 series.
func benchSteps(b *testing.B, p wire.Protocol) {
	raw := typical(p, 2000)
	body := wire.Compress(nil, raw)
	var r wire.Request
	var memory []byte
	var err error
	scan := func() { err = r.Scan(raw, p, pairs) }
	parts := func() { _, err = r.Parts(nil, true, 0) }
	forgetHashes := func() { r.SeriesHash(0, others) } // a Request remembers hashes for only one set of labels
	series := func(fn func(i int)) func() {
		return func() {
			forgetHashes() // to pay for the symbols of 2.0 each time
			for i := range r.Series {
				fn(i)
			}
		}
	}
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"decompress", func() { memory, err = wire.Decompress(memory, body, 32<<20) }},
		{"scan", scan},
		{"parts", parts},
		{"series hash", series(func(i int) { r.SeriesHash(i, pairs) })},
		{"written hash", series(func(i int) { r.WrittenHash(i) })},
		{"metric name", series(func(i int) { r.MetricName(i) })},
		{"times", series(func(i int) { r.Times(i, func(int64) {}) })},
		{"drop half", func() {
			forgetHashes()
			r.DropUpTo(pairs, func(hash uint64) int64 { return testTime + 1e3 - int64(hash&(1<<20)) }, func(uint64, int64) {})
			parts()
		}},
		{"merge", func() { memory, err = merges[p](memory, body, body, body, body) }},
		{"index", func() { err = r.Index(raw) }},
		{"to 1.0", func() { memory, err = wire.ToV1(memory, raw) }},
	} {
		if p == wire.V1 && step.name == "to 1.0" || p == wire.V2 && step.name == "index" {
			continue
		}
		b.Run(step.name, func(b *testing.B) {
			scan()
			b.ReportAllocs()
			for b.Loop() {
				if step.run(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// The time for each byte of a series that is cut into many entries must not grow with its length.
func BenchmarkLongSeries(b *testing.B) {
	for _, mebibytes := range []int{1, 16} {
		b.Run(fmt.Sprint(mebibytes, "MiB"), func(b *testing.B) {
			raw := bytesField(numSeriesV1, append(element(wire.V1, 0, 1), bytes.Repeat(bytesField(numSamples, nil), mebibytes<<19)...))
			var r wire.Request
			expect.NoError(b, r.Scan(raw, wire.V1, pairs))
			b.SetBytes(int64(len(raw)))
			for b.Loop() {
				expect.Value(r.Parts(nil, true, 0))
			}
		})
	}
}
