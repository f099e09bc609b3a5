package ingest_test

import (
	"bytes"
	"fmt"
	"math/rand"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const (
	mediaType   = "application/x-protobuf"
	mediaTypeV2 = "application/x-protobuf;proto=io.prometheus.write.v2.Request"
)

func newPost(body []byte, change ...func(*http.Request)) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "/api/v1/write", bytes.NewReader(body))
	r.Header.Set("Content-Type", mediaType)
	r.Header.Set("Content-Encoding", "snappy")
	r.Header.Set("User-Agent", "Prometheus/2.42.0")
	for _, c := range change {
		if c != nil {
			c(r)
		}
	}
	return r
}

// by names group and source of a request in its URL.
func by(group, source string) func(*http.Request) {
	return query("highlander_group=" + group + "&highlander_source=" + source)
}

func query(q string) func(*http.Request) {
	return func(r *http.Request) { r.URL.RawQuery = q }
}

func set(header string, values ...string) func(*http.Request) {
	return func(r *http.Request) { r.Header[http.CanonicalHeaderKey(header)] = values }
}

func from(address string) func(*http.Request) {
	return func(r *http.Request) { r.RemoteAddr = address }
}

func asV2(r *http.Request) { r.Header.Set("Content-Type", mediaTypeV2) }

func as(p wire.Protocol) func(*http.Request) {
	if p == wire.V2 {
		return asV2
	}
	return nil
}

func declaring(length int64) func(*http.Request) {
	return func(r *http.Request) { r.ContentLength = length }
}

// series returns a 1.0 series with one sample. The labels are given as names and values in turn.
func series(at time.Time, labels ...string) prompb.TimeSeries {
	ts := prompb.TimeSeries{Samples: []prompb.Sample{{Value: 1, Timestamp: at.UnixMilli()}}}
	for i := 0; i < len(labels); i += 2 {
		ts.Labels = append(ts.Labels, prompb.Label{Name: labels[i], Value: labels[i+1]})
	}
	return ts
}

func bodyV1(t testing.TB, series ...prompb.TimeSeries) []byte {
	return encode(t, &prompb.WriteRequest{Timeseries: series})
}

// sample returns a body with one series and one sample of the present time.
func (c *cluster) sample(labels ...string) []byte { return bodyV1(c, series(c.now(), labels...)) }

func encode(t testing.TB, m interface{ Marshal() ([]byte, error) }) []byte {
	t.Helper()
	raw, err := m.Marshal()
	expect.NoError(t, err)
	return snappy.Encode(nil, raw)
}

func metadataV1(t testing.TB, names ...string) []byte {
	var rq prompb.WriteRequest
	for _, name := range names {
		rq.Metadata = append(rq.Metadata, prompb.MetricMetadata{MetricFamilyName: name, Help: "helps"})
	}
	return encode(t, &rq)
}

// seriesV2 returns a 2.0 series with one sample, and adds its labels to the symbols.
func seriesV2(symbols *writev2.SymbolsTable, at time.Time, labels ...string) writev2.TimeSeries {
	s := writev2.TimeSeries{Samples: []writev2.Sample{{Value: 1, Timestamp: at.UnixMilli()}}}
	for _, text := range labels {
		s.LabelsRefs = append(s.LabelsRefs, symbols.Symbolize(text))
	}
	return s
}

// requestV2 makes a 2.0 request with n series of a float sample and one exemplar each, and one of a histogram.
func requestV2(at time.Time, n int, labels ...string) *writev2.Request {
	symbols, rq := writev2.NewSymbolTable(), &writev2.Request{}
	for i := range n + 1 {
		s := seriesV2(&symbols, at, append([]string{"__name__", fmt.Sprint("m", i)}, labels...)...)
		s.Exemplars = []writev2.Exemplar{{LabelsRefs: s.LabelsRefs[:2], Value: 1, Timestamp: at.UnixMilli()}}
		if i == n {
			count, zeros := &writev2.Histogram_CountInt{CountInt: 3}, &writev2.Histogram_ZeroCountInt{ZeroCountInt: 3}
			s.Samples, s.Exemplars, s.Histograms = nil, nil, []writev2.Histogram{{Count: count, ZeroCount: zeros, Timestamp: at.UnixMilli()}}
		}
		rq.Timeseries = append(rq.Timeseries, s)
	}
	rq.Symbols = symbols.Symbols()
	return rq
}

// labelled returns a request whose series have one sample each. The labels of a series are given as names and values in turn.
func labelled(t testing.TB, p wire.Protocol, at time.Time, all ...[]string) []byte {
	t.Helper()
	symbols, v1, v2 := writev2.NewSymbolTable(), prompb.WriteRequest{}, writev2.Request{}
	for _, labels := range all {
		v1.Timeseries = append(v1.Timeseries, series(at, labels...))
		v2.Timeseries = append(v2.Timeseries, seriesV2(&symbols, at, labels...))
	}
	if v2.Symbols = symbols.Symbols(); p == wire.V2 {
		return encode(t, &v2)
	}
	return encode(t, &v1)
}

// storedSeries is a series of an accepted batch, as a destination gets it in remote write 1.0.
type storedSeries struct {
	fsm.Batch
	prompb.TimeSeries
}

// label returns the value of a label.
func (s *storedSeries) label(name string) string {
	for _, l := range s.Labels {
		if l.Name == name {
			return l.Value
		}
	}
	return ""
}

// stored returns the series of all accepted batches. It fails the test if a batch's header does not match its body, if a storage would
// refuse the labels, or if a batch becomes too large as 1.0.
func (c *cluster) stored() (all []storedSeries) {
	c.Helper()
	for _, b := range c.batches() {
		raw, err := b.Decompress(nil)
		old := raw
		if err == nil && b.Protocol == wire.V2 {
			old, err = wire.ToV1(nil, raw)
		}
		var rq prompb.WriteRequest
		if err == nil {
			err = rq.Unmarshal(old)
		}
		expect.NoError(c, err)
		holds := b.Counts
		holds.Series, holds.Floats, holds.Histograms, holds.Exemplars = uint32(len(rq.Timeseries)), 0, 0, 0
		for _, s := range rq.Timeseries {
			holds.Floats, holds.Histograms = holds.Floats+uint32(len(s.Samples)), holds.Histograms+uint32(len(s.Histograms))
			holds.Exemplars += uint32(len(s.Exemplars))
			for i, l := range s.Labels {
				if l.Value == "" || i > 0 && l.Name <= s.Labels[i-1].Name {
					c.Errorf("%s: stored with the labels %q", b.Protocol, s.Labels)
				}
			}
			all = append(all, storedSeries{b, s})
		}
		if holds != b.Counts || len(old) > wire.WrittenOutMax+len(raw) {
			c.Errorf("a batch holds %+v, its header says %+v; it takes %d bytes as 1.0", holds, b.Counts, len(old))
		}
	}
	return all
}

// storedCounts returns the sum of the counts of all accepted batches.
func (c *cluster) storedCounts() (all wire.Counts) {
	c.Helper()
	c.stored() // compares the headers with the bodies
	for _, b := range c.batches() {
		all.Add(&b.Counts)
	}
	return all
}

// expectStored compares the names of all series in the log, by tenant, group and source.
func (c *cluster) expectStored(want map[string][]string) {
	c.Helper()
	got := make(map[string][]string)
	for _, s := range c.stored() {
		key := strings.TrimPrefix(s.Group.Tenant+"/"+s.Group.Name+"/"+s.Source, "/")
		got[key] = append(got[key], s.label("__name__"))
	}
	if !reflect.DeepEqual(got, want) {
		c.Errorf("stored %v, want %v", got, want)
	}
}

// noise returns text that hardly compresses.
func noise(n int) string {
	r := rand.New(rand.NewSource(1))
	var b strings.Builder
	for b.Len() < n {
		fmt.Fprintf(&b, "%016x", r.Uint64())
	}
	return b.String()[:n]
}

// large returns a body with 800 series, which needs several log entries.
func (c *cluster) large(labels ...string) []byte {
	var all []prompb.TimeSeries
	for i := range 800 {
		all = append(all, series(c.now(), append([]string{"__name__", "m", "i", fmt.Sprint(i), "noise", noise(4 << 10)[i:]}, labels...)...))
	}
	return bodyV1(c, all...)
}

// written returns how many samples, histograms and exemplars were written, as an answer tells a 2.0 sender.
func written(w *httptest.ResponseRecorder) string {
	count := func(kind string) string { return w.Header().Get("X-Prometheus-Remote-Write-" + kind + "-Written") }
	return strings.TrimSpace(count("Samples") + " " + count("Histograms") + " " + count("Exemplars"))
}
