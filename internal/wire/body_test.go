package wire_test

import (
	"fmt"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"

	"pgregory.net/rapid"
)

const testTime = 1767366245000

var pairs = wire.Labels{Pairs: []wire.Pair{{"cluster", "__replica__"}, {"prometheus", "prometheus_replica"}}}

// typical is a request as a Prometheus server with external labels sends it: n series with eight labels and one sample each.
func typical(p wire.Protocol, n int) []byte { return manySamples(p, n, 1) }

// manySamples returns the request of typical with several samples of each series, 1000 ms apart.
func manySamples(p wire.Protocol, series, samples int) []byte {
	var req prompb.WriteRequest
	for i := range series {
		ts := prompb.TimeSeries{Labels: []prompb.Label{
			{Name: "__name__", Value: fmt.Sprintf("http_request_duration_seconds_%d", i/40)},
			{Name: "__replica__", Value: "prometheus-a"},
			{Name: "cluster", Value: "prod-eu-west"},
			{Name: "code", Value: []string{"200", "404", "500"}[i%3]},
			{Name: "handler", Value: fmt.Sprintf("/api/v1/handler/%d", i%40)},
			{Name: "instance", Value: fmt.Sprintf("10.0.%d.%d:9100", i/250, i%250)},
			{Name: "job", Value: "node-exporter"},
			{Name: "method", Value: "GET"},
		}}
		for j := range samples {
			ts.Samples = append(ts.Samples, prompb.Sample{Value: 17.25 * float64(i*i%9973), Timestamp: testTime + int64(i%7+1000*j)})
		}
		req.Timeseries = append(req.Timeseries, ts)
	}
	return encodeAs(p, &req, writev2.Metadata{Type: writev2.Metadata_METRIC_TYPE_COUNTER}, "How long requests took.")
}

// request returns a request whose series have one sample each. The labels of a series are given as name, value, name, value, ….
func request(p wire.Protocol, series ...[]string) []byte {
	var req prompb.WriteRequest
	for _, labels := range series {
		ts := prompb.TimeSeries{Samples: []prompb.Sample{{Value: 1, Timestamp: testTime}}}
		for i := 0; i < len(labels); i += 2 {
			ts.Labels = append(ts.Labels, prompb.Label{Name: labels[i], Value: labels[i+1]})
		}
		req.Timeseries = append(req.Timeseries, ts)
	}
	return encodeAs(p, &req, writev2.Metadata{}, "")
}

func scanned(t rapid.TB, raw []byte, p wire.Protocol, l wire.Labels) *wire.Request {
	t.Helper()
	r := new(wire.Request)
	expect.NoError(t, r.Scan(raw, p, l))
	return r
}

// encodeAs encodes a request in either protocol. In 2.0 each series has the metadata.
func encodeAs(p wire.Protocol, in *prompb.WriteRequest, m writev2.Metadata, help string) []byte {
	if p == wire.V1 {
		return []byte(encoded(in))
	}
	return []byte(encoded(toV2(in, func(ts *writev2.TimeSeries, symbols *writev2.SymbolsTable) {
		ts.Metadata = m
		ts.Metadata.HelpRef = symbols.Symbolize(help)
	})))
}

// toV2 returns the same request in 2.0. It calls change for each series.
func toV2(in *prompb.WriteRequest, change func(*writev2.TimeSeries, *writev2.SymbolsTable)) *writev2.Request {
	symbols := writev2.NewSymbolTable()
	refs := func(labels []prompb.Label) (refs []uint32) {
		for _, l := range labels {
			refs = append(refs, symbols.Symbolize(l.Name), symbols.Symbolize(l.Value))
		}
		return refs
	}
	req := &writev2.Request{XXX_unrecognized: in.XXX_unrecognized}
	for _, ts := range in.Timeseries {
		out := writev2.TimeSeries{LabelsRefs: refs(ts.Labels), XXX_unrecognized: ts.XXX_unrecognized}
		for _, s := range ts.Samples {
			out.Samples = append(out.Samples, writev2.Sample{Value: s.Value, Timestamp: s.Timestamp, StartTimestamp: testTime - 1e6})
		}
		for _, h := range ts.Histograms {
			var same writev2.Histogram
			if err := same.Unmarshal([]byte(encoded(&h))); err != nil {
				panic(err)
			}
			out.Histograms = append(out.Histograms, same)
		}
		for _, e := range ts.Exemplars {
			out.Exemplars = append(out.Exemplars, writev2.Exemplar{LabelsRefs: refs(e.Labels), Value: e.Value, Timestamp: e.Timestamp})
		}
		change(&out, &symbols)
		req.Timeseries = append(req.Timeseries, out)
	}
	req.Symbols = symbols.Symbols()
	return req
}
