package main

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// measureQuickStart compares the bytes of a live sample with the last release's. A real server names itself in the
// URL, as in the README.
func measureQuickStart(s *harness.Stage, _ options) {
	harness.Binary(s)
	for title, targets := range map[string]func(*harness.Stage, int) []harness.Map{
		"Kubernetes-like series": startExporters, "real programs": startRealTargets, "busy containers": startBusyContainers,
	} {
		onOwnStage(s, func(s *harness.Stage) {
			sinks := []*sink{newSink(s), newSink(s)}
			systems := []system{startNodes(1)(s, sinks[0]), startNodes(1, asRelease(s, lastReleaseCommit))(s, sinks[1])}
			both := startRelay(s, "quick-start", []string{systems[0].write + sourceAQuery, systems[1].write + sourceAQuery})
			server := startNamedServer(s, "a", nil, *serverInterval, targets(s, liveSeries), both.queue(1))
			time.Sleep(*serversRound)
			server.Kill()
			fmt.Printf("bytes per live sample of %s:\n", title)
			for i, name := range []string{"this build", lastRelease} {
				systems[i].cluster.WaitDrained("sink")
				var log struct{ Bytes float64 }
				info := systems[i].cluster.Nodes[0].Must("wal", "info", "--output", "json")
				expect.NoError(s, json.Unmarshal([]byte(info), &log))
				samples := float64(sinks[i].samples())
				fmt.Printf("  %-10s %.1f on the link, %.1f in the log\n", name, float64(sinks[i].bytes)/samples, log.Bytes/samples)
			}
		})
	}
}

// measureSizes prints the bytes of a sample in both protocols, as the log keeps it while the destinations keep up.
func measureSizes(s *harness.Stage, _ options) {
	const series, requests = 20_000, 100
	k, sizes := newKubernetes(series, time.Now()), [2]int{}
	for range requests {
		body := k.nextBody()
		for i, received := range [][]byte{body, convertToV2(s, body)} {
			sizes[i] += min(len(received), len(wire.Compress(nil, expect.Value(snappy.Decode(nil, received)))))
		}
	}
	const samples = requests * seriesPerRequest
	fmt.Printf("bytes a sample in requests of Kubernetes-like series: %.1f with remote write 1.0, %.1f with 2.0\n\n",
		float64(sizes[0])/samples, float64(sizes[1])/samples)
}

// convertToV2 returns the same samples as a request of remote write 2.0, without metadata.
func convertToV2(s *harness.Stage, body []byte) []byte {
	var from prompb.WriteRequest
	expect.NoError(s, from.Unmarshal(expect.Value(snappy.Decode(nil, body))))
	var to writev2.Request
	var scratch labels.ScratchBuilder
	symbols := writev2.NewSymbolTable()
	for _, series := range from.Timeseries {
		to.Timeseries = append(to.Timeseries, writev2.TimeSeries{
			LabelsRefs: symbols.SymbolizeLabels(series.ToLabels(&scratch, nil), nil),
			Samples:    []writev2.Sample{{Value: series.Samples[0].Value, Timestamp: series.Samples[0].Timestamp}},
		})
	}
	to.Symbols = symbols.Symbols()
	return snappy.Encode(nil, expect.Value(to.Marshal()))
}
