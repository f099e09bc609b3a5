package main

import (
	"fmt"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// measureSizes prints the bytes of a sample in the requests of both protocols. The log keeps them at that size while
// the destinations keep up.
func measureSizes(s *harness.Stage, _ options) {
	const series, requests = 20_000, 100
	k, sizes := newKubernetes(series, time.Now()), [2]int{}
	for range requests {
		body := k.nextBody()
		sizes[0] += len(body)
		sizes[1] += len(convertToV2(s, body))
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
