package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	relabelRules     = flag.String("relabel-rules", ordinaryRules, "the rules of the scenario relabel, as JSON")
	destinationCount = flag.Int("destinations", 16, "destinations in the scenario destinations")
	destinationRules = flag.String("destination-rules",
		`[{"action": "keep", "source_labels": ["namespace"], "regex": "team-NUMBER"}]`,
		"the rules of each of them, as JSON; NUMBER stands for its number")
)

const ordinaryRules = `[
{"action": "drop", "source_labels": ["__name__"], "regex": "go_.*|container_(memory_failcnt|tasks_state)"},
{"action": "drop", "source_labels": ["__name__", "le"], "regex": ".+_bucket;(0.005|0.025|2.5)"},
{"action": "labeldrop", "regex": "id|uid"},
{"source_labels": ["namespace"], "regex": "team-(.+)", "target_label": "team", "replacement": "$1"},
{"target_label": "environment", "replacement": "production"}]`

// measureRelabelling compares the CPU time for a pair whose samples pass through relabelling rules.
func measureRelabelling(s *harness.Stage, o options) {
	compareSteadyPair(s, o, append(
		[]competitor{{name: "vmagent, deduplicating", start: startVMAgentWithRules(*relabelRules)}},
		besideRelease(s, "standalone", withRules(s, *relabelRules))...,
	))
}

// measureLabelMap compares the CPU time for a labelmap rule, alone and after other rules, with that of 1.12.0.
func measureLabelMap(s *harness.Stage, o options) {
	const labelMap = `{"action": "labelmap", "regex": "(namespace|pod)", "replacement": "kubernetes_$1"}]`
	for _, row := range []struct{ name, rules string }{
		{"alone", "[" + labelMap}, {"after five other rules", strings.TrimSuffix(ordinaryRules, "]") + "," + labelMap},
	} {
		destinations := withRules(s, row.rules)
		base := competitor{name: "1.12.0", start: func(s *harness.Stage, to *sink) system {
			set := func(c *harness.Cluster) { c.SetDestinations(destinations(to)...) }
			return startNodes(1, asRelease(s, harness.Release1120), set)(s, to)
		}}
		fmt.Printf("a labelmap rule, %s; aim 1.0 of 1.12.0:\n", row.name)
		compareSteadyPair(s, o, append([]competitor{base}, besideRelease(s, "standalone", destinations)...))
	}
}

// measureDestinations compares the CPU time for many destinations, each with its own rules, with that for one
// destination without rules.
func measureDestinations(s *harness.Stage, o options) {
	rules := make([]string, *destinationCount)
	for i := range rules {
		rules[i] = strings.ReplaceAll(*destinationRules, "NUMBER", fmt.Sprint(i))
	}
	many := fmt.Sprint(len(rules), " destinations")
	list := []competitor{{name: "vmagent, " + many, start: startVMAgentWithRules(rules...)}}
	list = append(list, besideRelease(s, "standalone", withRules(s, "[]"))...)
	list = append(list, besideRelease(s, many, withRules(s, rules...))...)
	cores := compareSteadyPair(s, o, list)
	for _, release := range []string{"", ", " + lastRelease} {
		if own, base := cores[many+release], cores["standalone"+release]; own != nil && base != nil {
			fmt.Printf("  %s against one without rules: %s\n", many+release, describeRatios(own, base))
		}
	}
}

// measureConversion compares the CPU time for a pair that sends remote write 2.0 to a storage that gets 1.0. vmagent
// does not read 2.0, so it receives the same samples as 1.0.
func measureConversion(s *harness.Stage, o options) {
	list := besideRelease(s, "standalone", withRules(s, "[]"))
	for i, c := range list {
		list[i].start = func(s *harness.Stage, to *sink) system {
			sys := c.start(s, to)
			sys.write = startConverter(s, sys.write)
			return sys
		}
	}
	vmagent := competitor{name: "vmagent, deduplicating", start: startDeduplicatingVMAgent(*serverInterval)}
	compareSteadyPair(s, o, append([]competitor{vmagent}, list...))
}

// compareSteadyPair sends the traffic of the scenario steady, and returns the cores of each competitor by its name.
func compareSteadyPair(s *harness.Stage, o options, list []competitor) map[string][]float64 {
	if list = o.chosen(list); len(list) == 0 {
		s.Fatalf("-programs %q names none of this scenario", o.programs)
	}
	byName := map[string][]float64{}
	for i, cores := range compareSteady(s, o, list, 1, *steadyRate*int(serverInterval.Seconds()), *serverInterval) {
		byName[list[i].name] = cores
	}
	return byName
}

// besideRelease returns one node of this build and one of the last release, with the same destinations.
func besideRelease(s *harness.Stage, name string, destinations func(*sink) []harness.Map) []competitor {
	start := func(changes ...func(*harness.Cluster)) func(*harness.Stage, *sink) system {
		return func(s *harness.Stage, to *sink) system {
			set := func(c *harness.Cluster) { c.SetDestinations(destinations(to)...) }
			return startNodes(1, append(changes, set)...)(s, to)
		}
	}
	return []competitor{
		{name: name, start: start()},
		{name: name + ", " + lastRelease, start: start(asRelease(s, lastReleaseCommit))},
	}
}

// withRules returns a destination for each list of rules. All of them write to the same sink.
func withRules(s *harness.Stage, lists ...string) func(*sink) []harness.Map {
	return func(to *sink) (destinations []harness.Map) {
		for i, list := range lists {
			var rules []harness.Map
			expect.NoError(s, json.Unmarshal([]byte(list), &rules))
			destinations = append(destinations, harness.Map{
				"name": fmt.Sprint("sink", i), "url": fmt.Sprint(to.url(), "?n=", i), "write_relabel_configs": rules,
			})
		}
		return destinations
	}
}

// startVMAgentWithRules starts a deduplicating vmagent that has a destination for each list of rules.
func startVMAgentWithRules(lists ...string) func(*harness.Stage, *sink) system {
	return func(s *harness.Stage, to *sink) system {
		args := []string{dedupFlag + "=" + serverInterval.String(), dropLabelsFlag + "=prometheus_replica"}
		for i, list := range lists {
			file := filepath.Join(s.TempDir(), "rules.yml")
			expect.NoError(s, os.WriteFile(file, []byte(list), 0o644))
			args = append(args, "-remoteWrite.urlRelabelConfig="+file)
			if i > 0 {
				args = append(args, fmt.Sprint("-remoteWrite.url=", to.url(), "?n=", i))
			}
		}
		p, write := harness.StartVMAgent(s, to.url(), args...)
		return system{write: write, processes: []*harness.Process{p}}
	}
}

// startConverter returns a URL that passes each request of remote write 1.0 on as 2.0.
func startConverter(s *harness.Stage, url string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := asV2(expect.Value(io.ReadAll(r.Body)))
		request := expect.Value(http.NewRequestWithContext(r.Context(), http.MethodPost, url, bytes.NewReader(body)))
		request.Header = r.Header.Clone()
		request.Header.Set("Content-Type", harness.ContentV2)
		request.Header.Set("X-Prometheus-Remote-Write-Version", "2.0.0")
		response, err := client.Do(request)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer response.Body.Close()
		w.WriteHeader(response.StatusCode)
	}))
	s.Cleanup(server.Close)
	return server.URL
}

// asV2 converts a body. Each series gets a type and a help text, as from a Prometheus with metadata-wal-records.
func asV2(body []byte) []byte {
	var old prompb.WriteRequest
	if err := old.Unmarshal(expect.Value(snappy.Decode(nil, body))); err != nil {
		panic("BUG: " + err.Error())
	}
	symbols := writev2.NewSymbolTable()
	request := writev2.Request{Timeseries: make([]writev2.TimeSeries, len(old.Timeseries))}
	for i, from := range old.Timeseries {
		to := &request.Timeseries[i]
		for _, l := range from.Labels {
			to.LabelsRefs = append(to.LabelsRefs, symbols.Symbolize(l.Name), symbols.Symbolize(l.Value))
		}
		for _, sample := range from.Samples {
			to.Samples = append(to.Samples, writev2.Sample{Value: sample.Value, Timestamp: sample.Timestamp})
		}
		for _, h := range from.Histograms {
			to.Histograms = append(to.Histograms, writev2.FromIntHistogram(0, h.Timestamp, h.ToIntHistogram()))
		}
		to.Metadata.Type = writev2.Metadata_METRIC_TYPE_GAUGE
		to.Metadata.HelpRef = symbols.Symbolize("The current value of " + from.Labels[0].Value + ".")
	}
	request.Symbols = symbols.Symbols()
	return snappy.Encode(nil, expect.Value(request.Marshal()))
}
