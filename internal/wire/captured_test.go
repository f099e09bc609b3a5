package wire_test

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var captured = flag.String("captured", "", "a pattern for the files of real requests, as `test/bench -capture` writes them")

// BenchmarkRequests takes 1.0 requests through the steps of the leader. Each row includes the steps before it. Without
// captured requests it uses a generated one.
func BenchmarkRequests(b *testing.B) {
	var bodies [][]byte
	for _, file := range expect.Value(filepath.Glob(*captured)) {
		bodies = append(bodies, expect.Value(os.ReadFile(file)))
	}
	if *captured == "" {
		bodies = append(bodies, wire.Compress(nil, typical(wire.V1, 2000)))
	}
	if len(bodies) == 0 {
		b.Fatalf("no file matches %q", *captured)
	}
	labels := wire.Labels{Pairs: []wire.Pair{
		{Group: "cluster", Replica: "__replica__"}, {Group: "prometheus", Replica: "prometheus_replica"},
	}}
	var r wire.Request
	var body, raw []byte
	var hashes []uint64
	var readings []wire.Reading
	steps := []struct {
		name string
		run  func()
	}{
		{"decompress", func() { raw = expect.Value(wire.Decompress(raw, body, 32<<20)) }},
		{"scan", func() { expect.NoError(b, r.Scan(raw, wire.V1, labels)) }},
		{"hash", func() { hashes = r.AppendHashes(hashes[:0], labels) }},
		{"readings", func() {
			for i := range r.Series {
				readings = r.AppendReadings(readings[:0], i)
			}
		}},
		{"parts", func() { expect.Value(r.Parts(nil, true, 0)) }},
	}
	for last := range steps {
		b.Run(steps[last].name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				body = bodies[i%len(bodies)]
				for _, step := range steps[:last+1] {
					step.run()
				}
			}
		})
	}
}
