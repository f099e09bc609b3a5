package verify

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	tenant   = "team"
	interval = 15 * time.Second
	scrapes  = 160 // of each target: 40 minutes
	targets  = 3
)

// rig has two servers with a past, a node, and a storage that the test fills.
type rig struct {
	*harness.Cluster
	t       *testing.T
	storage storage
	a, b    *server
	began   time.Time
}

// newRig gives the servers their past. A server's rule drops secret_total, and the destination's drops debug_total.
func newRig(t *testing.T, to storage) *rig {
	destination := harness.DestinationAt("lts", to.write)
	destination["send_native_histograms"] = to.hasHistograms
	destination["write_relabel_configs"] = []harness.Map{dropRule("debug_total"), {"target_label": "via", "replacement": "lts"}}
	return newRigWithPast(t, to, harness.NewCluster(t, 1, destination))
}

func newRigWithPast(t *testing.T, to storage, cluster *harness.Cluster) *rig {
	r := newRigOf(t, to, cluster)
	for n := range scrapes {
		write(t, r.a.url+"/api/v1/write", r.scrape("a", n))
		write(t, r.b.url+"/api/v1/write", r.scrape("b", n))
	}
	return r
}

func newRigWithoutPast(t *testing.T, to storage, destination harness.Map) *rig {
	return newRigOf(t, to, harness.NewCluster(t, 1, destination))
}

func newRigOf(t *testing.T, to storage, cluster *harness.Cluster) *rig {
	r := &rig{t: t, storage: to, began: startAt(withinAnHour)}
	r.Cluster = cluster.Start().WaitReady()
	r.a = startServer(t, "a", os.Getenv("HIGHLANDER_VERIFY_PROMETHEUS"), r.configOf("a"))
	r.b = startServer(t, "b", "", r.configOf("b"))
	return r
}

// A run compares an hour at a time. So a past begins at a fixed minute of an hour, whenever the test runs.
const (
	withinAnHour = 10 * time.Minute
	acrossAnHour = 40 * time.Minute // the full hour is in the middle of the gap
)

// startAt returns the latest such beginning of a past that has ended before the default of --until.
func startAt(minute time.Duration) time.Time {
	return time.Now().Add(-scrapes*interval - 3*time.Minute - minute).Truncate(time.Hour).Add(minute)
}

// flagAt returns the time of a's nth scrape, for --since or --until.
func (r *rig) flagAt(n int) string { return r.timeOf("a", n).Format(time.RFC3339) }

func dropRule(metric string) harness.Map {
	return harness.Map{"action": "drop", "source_labels": []string{"__name__"}, "regex": metric}
}

func (r *rig) configOf(name string, rules ...harness.Map) harness.Map {
	return harness.Map{
		"global": harness.Map{"external_labels": harness.Map{"cluster": "shop", "__replica__": name}},
		"remote_write": []harness.Map{{
			"url": r.Nodes[0].WriteURL(), "headers": harness.Map{"X-Scope-OrgID": tenant}, "send_native_histograms": true,
			// Prometheus before 3.14 does not show this empty replacement.
			"write_relabel_configs": append(rules, dropRule("secret_total"), harness.Map{"target_label": "pod", "replacement": ""}),
		}},
	}
}

func (r *rig) timeOf(server string, n int) time.Time {
	if server == "b" {
		return r.began.Add(time.Duration(n)*interval + 6*time.Second)
	}
	return r.began.Add(time.Duration(n) * interval)
}

// scrape returns what a server has of its nth scrape of all targets, and of its rule.
func (r *rig) scrape(server string, n int) (list []prompb.TimeSeries) {
	at := r.timeOf(server, n)
	age := at.Sub(r.began).Seconds()
	for target := range targets {
		of := func(name string) labels.Labels {
			return labels.FromStrings("__name__", name, "job", "app", "instance", fmt.Sprint("app-", target), "pod", "p")
		}
		latency := &histogram.Histogram{
			Count: uint64(age) + 1, Sum: age, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{int64(age) + 1},
		}
		list = append(list, sample(of("up"), at, 1), sample(of("work_total"), at, age/3), sample(of("secret_total"), at, age),
			sample(of("debug_total"), at, age), prompb.TimeSeries{
				Labels: prompb.FromLabels(of("latency"), nil), Histograms: []prompb.Histogram{prompb.FromIntHistogram(at.UnixMilli(), latency)},
			})
	}
	return append(list, sample(labels.FromStrings("__name__", "job:up:sum"), at.Add(time.Second), targets))
}

func sample(set labels.Labels, at time.Time, value float64) prompb.TimeSeries {
	return prompb.TimeSeries{Labels: prompb.FromLabels(set, nil), Samples: []prompb.Sample{{Timestamp: at.UnixMilli(), Value: value}}}
}

func withLabels(list []prompb.TimeSeries, pairs ...string) []prompb.TimeSeries {
	for i := range list {
		b := labels.NewBuilder(list[i].ToLabels(new(labels.ScratchBuilder), nil)).Del("pod")
		for pair := range slices.Chunk(pairs, 2) {
			b.Set(pair[0], pair[1])
		}
		list[i].Labels = prompb.FromLabels(b.Labels(), nil)
	}
	return list
}

func nameOf(s prompb.TimeSeries) string {
	return s.ToLabels(new(labels.ScratchBuilder), nil).Get("__name__")
}

// deliver sends the past of server a through the node as that server would have, without what is lost.
func (r *rig) deliver(isLost func(n int, metric string) bool) {
	for n := range scrapes {
		list := slices.DeleteFunc(r.scrape("a", n), func(s prompb.TimeSeries) bool {
			return nameOf(s) == "secret_total" || isLost(n, nameOf(s))
		})
		if len(list) > 0 {
			write(r.t, r.Nodes[0].WriteURL(), withLabels(list, "cluster", "shop", "__replica__", "a"))
		}
	}
	r.WaitDrained("lts")
	r.waitStored(`work_total{instance="app-0"}`, func(times []float64) bool {
		return len(times) > 0 && int64(times[len(times)-1]) == r.timeOf("a", scrapes-1).Unix()
	})
}

// plant writes a sample of work_total directly to the storage.
func (r *rig) plant(instance string, at time.Time, value float64) {
	set := labels.FromStrings("__name__", "work_total", "job", "app", "instance", instance, "cluster", "shop", "via", "lts")
	write(r.t, r.storage.write, []prompb.TimeSeries{sample(set, at, value)})
	r.waitStored(fmt.Sprintf("work_total{instance=%q}", instance), func(times []float64) bool {
		return slices.Contains(times, float64(at.Unix()))
	})
}

func write(t *testing.T, address string, list []prompb.TimeSeries) {
	post(t, address, snappy.Encode(nil, expect.Value((&prompb.WriteRequest{Timeseries: list}).Marshal())))
}

func post(t *testing.T, address string, body []byte) {
	t.Helper()
	expect.Eventually(t, "a POST to "+address, func() error {
		_, err := request(http.MethodPost, address, body)
		return err
	})
}

func request(method, address string, body []byte) ([]byte, error) {
	req := expect.Value(http.NewRequest(method, address, bytes.NewReader(body)))
	req.Header = http.Header{"Content-Type": {harness.ContentV1}, "X-Scope-Orgid": {tenant}}
	if body != nil {
		req.Header.Set("Content-Encoding", "snappy")
	}
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return text, expect.ErrorUnless(response.StatusCode < 300, "%s: %s", response.Status, text)
}

// storedTimes asks the storage for the times of all samples of a selector, in seconds. It shares no code with `verify`.
func (s storage) storedTimes(selector string) (times []float64, err error) {
	text, err := request(http.MethodGet, s.query+"/api/v1/query?nocache=1&query="+url.QueryEscape(selector+"[2h]"), nil)
	if err != nil {
		return nil, err
	}
	var response struct {
		Data struct {
			Result []struct{ Values, Histograms [][2]json.RawMessage }
		}
	}
	err = json.Unmarshal(text, &response)
	for _, series := range response.Data.Result {
		for _, pair := range append(series.Values, series.Histograms...) {
			var t float64
			if err := json.Unmarshal(pair[0], &t); err != nil {
				return nil, err
			}
			times = append(times, t)
		}
	}
	return times, err
}

func (r *rig) waitStored(selector string, is func(times []float64) bool) {
	r.t.Helper()
	expect.Eventually(r.t, "the samples of "+selector, func() error {
		times, err := r.storage.storedTimes(selector)
		return expect.ErrorUnless(err == nil && is(times), "%d samples, %v", len(times), err)
	})
}

func (r *rig) waitCount(selector string, want int) {
	r.t.Helper()
	r.waitStored(selector, func(times []float64) bool { return len(times) == want })
}

// run runs verify or refill with the node. --query-url or --since in args replaces the rig's value.
func (r *rig) run(command string, args ...string) harness.Result {
	words := []string{command}
	for flag := range slices.Chunk(r.flags(), 2) {
		if flag[0] == "--prometheus" || !slices.Contains(args, flag[0]) {
			words = append(words, flag...)
		}
	}
	return r.Nodes[0].Command(append(words, args...)...)
}

func (r *rig) flags() []string {
	return []string{"--prometheus", r.a.url, "--prometheus", r.b.url, "--query-url", r.storage.query, "--since", "2h"}
}

// report is the JSON of verify.
type report struct {
	Result, Error string
	RefillCommand string `json:"refill_command"`
	Groups        []struct {
		Tenant, Name string
		Findings     []struct {
			Kind    string
			Samples int
		}
	}
}

func reportOf(t *testing.T, result harness.Result) (parsed report) {
	t.Helper()
	if err := json.Unmarshal([]byte(result.Stdout), &parsed); err != nil {
		t.Fatalf("%v: %+v", err, result)
	}
	expect.Equal(t, "whether the exit status is 0, with "+result.Stdout, result.Code == 0, parsed.Result == "complete")
	return parsed
}

// summary returns the result and the findings in order: "findings: missing 12, twice 1".
func (r report) summary() string {
	var findings []string
	for _, g := range r.Groups {
		for _, f := range g.Findings {
			findings = append(findings, fmt.Sprint(f.Kind, " ", f.Samples))
		}
	}
	return strings.TrimSuffix(r.Result+": "+strings.Join(findings, ", ")+r.Error, ": ")
}

func (r *rig) expectVerdict(want string, args ...string) report {
	r.t.Helper()
	got := reportOf(r.t, r.run("verify", append(args, "-o", "json")...))
	expect.Equal(r.t, "the verdict", got.summary(), want)
	return got
}

func expectOutput(t *testing.T, result harness.Result, code int, parts ...string) {
	t.Helper()
	output := strings.Join(strings.Fields(result.Stdout+result.Stderr), " ")
	if result.Code != code || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(output, part) }) {
		t.Fatalf("want the exit status %d and %q, got %d:\n%s%s", code, parts, result.Code, result.Stdout, result.Stderr)
	}
	t.Logf("\n%s%s", result.Stdout, result.Stderr)
}

// seriesPerScrape is the number of series that the storage gets.
func (r *rig) seriesPerScrape() int {
	if r.storage.hasHistograms {
		return 3*targets + 1
	}
	return 2*targets + 1
}
