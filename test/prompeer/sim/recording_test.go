package sim

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// script has the version that a target shows at each scrape, or how the scrape fails.
var script = []string{"1", "1", "2", "refused", "refused", "2", "timeout", "3", "3"}

// recording has what a server has written: for each time, the series with `=`, `= 0` or `ends`.
type recording map[int64][]string

func (r recording) add(set labels.Labels, at int64, v float64) {
	name := set.Get(model.MetricNameLabel)
	text := name + set.Get("version") + " ="
	switch {
	case name == "scrape_samples_scraped" || name == "scrape_series_added":
		return // the model leaves them out
	case value.IsStaleNaN(v):
		text = name + set.Get("version") + " ends"
	case name == "up" || name == "scrape_samples_post_metric_relabeling":
		text += fmt.Sprint(" ", v)
	}
	if name == "cpu_total" { // its samples have times of their own
		at = 0
	}
	if !slices.Contains(r[at], text) {
		r[at] = append(r[at], text)
	}
}

func (r recording) lines() (lines []string) {
	for _, at := range slices.Sorted(maps.Keys(r)) {
		lines = append(lines, strings.Join(slices.Sorted(slices.Values(r[at])), ", "))
	}
	return lines[:min(len(lines), 1+len(script))]
}

// A real Prometheus and the model scrape the same script, and write the same samples and stale markers at each scrape.
// The real queue sends one sample in each entry, keeps each series in order, and repeats a request unchanged after a 503.
func TestModelMatchesPrometheus(t *testing.T) {
	harness.OnlyForRelease(t)
	if recorded, model := recordPrometheus(t), recordModel(t); !slices.Equal(recorded, model) {
		t.Errorf("Prometheus wrote\n%s\nand the model\n%s", strings.Join(recorded, "\n"), strings.Join(model, "\n"))
	}
}

func recordModel(t *testing.T) []string {
	g, app := &group{series: map[string]*series{}}, &target{job: "app", instance: "t0"}
	s := &server{world: &world{t: t}, group: g, isAgent: true, scrapes: map[*target][]*scrape{}}
	loop, r := scrapeLoop{server: s, target: app}, recording{}
	for i, step := range script {
		sc, lines := &scrape{time: int64(i + 1), isGood: len(step) == 1}, []exposed(nil)
		if sc.isGood {
			lines = []exposed{
				{name: "build_info", labels: []string{"version", step}, value: 1, target: app},
				{name: "requests_total", value: 1, target: app}, {name: "cpu_total", value: 1, target: app, time: 100},
			}
		}
		loop.record(sc, lines)
		for _, m := range sc.samples {
			r.add(m.series.labels, m.time, m.value)
		}
	}
	return r.lines()
}

func recordPrometheus(t *testing.T) []string {
	var scrapes atomic.Int32
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch step := script[min(int(scrapes.Add(1)), len(script))-1]; step {
		case "refused":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "timeout":
			<-r.Context().Done()
		default:
			fmt.Fprintf(w, "build_info{version=%q} 1\nrequests_total 1\ncpu_total 1 %d\n", step, time.Now().UnixMilli()-123)
		}
	}))
	defer exporter.Close()
	var mu sync.Mutex
	var refused []byte
	r, newest, isRepeated := recording{}, map[string]int64{}, false
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, req := expect.Value(io.ReadAll(request.Body)), prompb.WriteRequest{}
		expect.NoError(t, req.Unmarshal(expect.Value(snappy.Decode(nil, body))))
		mu.Lock()
		defer mu.Unlock()
		if refused == nil && len(req.Timeseries) > 0 {
			refused = body
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		isRepeated = isRepeated || bytes.Equal(body, refused)
		for _, series := range req.Timeseries {
			set := series.ToLabels(&labels.ScratchBuilder{}, nil)
			if len(series.Samples) != 1 || series.Samples[0].Timestamp <= newest[set.String()] {
				t.Errorf("%s has %v after %d", set, series.Samples, newest[set.String()])
			}
			newest[set.String()] = series.Samples[0].Timestamp
			r.add(set, series.Samples[0].Timestamp, series.Samples[0].Value)
		}
	}))
	defer receiver.Close()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "real", Targets: []string{exporter.Listener.Addr().String()}, WriteURL: receiver.URL,
	})
	expect.Eventually(t, "all scrapes", func() error {
		return expect.ErrorUnless(int(scrapes.Load()) > len(script)+1, "%d", scrapes.Load())
	})
	p.Stop()
	mu.Lock()
	defer mu.Unlock()
	expect.Equal(t, "the request was repeated unchanged", isRepeated, true)
	return r.lines()
}
