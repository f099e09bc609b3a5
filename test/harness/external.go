package harness

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// patientClient waits for one answer as long as other calls of this package repeat a request.
var patientClient = &http.Client{Timeout: expect.Patience, Transport: &http.Transport{DisableKeepAlives: true}}

// Get returns the body of an HTTP answer, or an error if its status is not 200.
func Get(address string) (string, error) {
	status, body, err := readAnswer(patientClient.Get(address))
	return body, errors.Join(err, expect.ErrorUnless(err != nil || status == http.StatusOK, "%s answers %d: %s", address, status, body))
}

// series is one series in an answer of Prometheus' query API: with one value, or with all values of a time range. Each value is a pair of
// time and value.
type series struct {
	Value  [2]any
	Values [][2]any
}

func querySeries(server, query string) ([]series, error) {
	text, err := Get(server + "/api/v1/query?query=" + url.QueryEscape(query))
	var answer struct{ Data struct{ Result []series } }
	err = errors.Join(err, json.Unmarshal([]byte(text), &answer))
	return answer.Data.Result, err
}

// Query evaluates a PromQL query on a server, and returns the present value of each series in the answer.
func Query(server, query string) (values []float64, err error) {
	list, err := querySeries(server, query)
	for _, s := range list {
		value, failed := strconv.ParseFloat(fmt.Sprint(s.Value[1]), 64)
		values, err = append(values, value), errors.Join(err, failed)
	}
	return values, err
}

// CountSamples returns how many samples of the last two hours a server has for the series that match a selector.
func CountSamples(server, selector string) (n int, err error) {
	list, err := querySeries(server, selector+"[2h]")
	for _, s := range list {
		n += len(s.Values)
	}
	return n, err
}

// StartServer starts a program, and waits until the URL ready answers 200. The list env has additional environment variables.
func StartServer(t testing.TB, name, ready string, env []string, program string, args ...string) *Process {
	t.Helper()
	p := StartEnv(t, name, env, program, args...)
	expect.Eventually(t, name+" ready", func() error {
		if !p.Running() {
			t.Fatalf("%s has ended:\n%s", name, p.Output())
		}
		_, err := Get(ready)
		return err
	})
	return p
}

// Prometheus is a real Prometheus server, from Debian's package.
type Prometheus struct {
	Name    string
	Web     string
	Process *Process

	Data string // directory of its database

	t       testing.TB
	command []string
}

// PrometheusOptions say what a Prometheus server scrapes and where it writes.
type PrometheusOptions struct {
	Name     string
	Labels   map[string]string // external labels
	Job      string            // name of the scrape job; default "clock"
	Targets  []string          // host:port
	Scraper  int               // number of this server for an Exporter
	Interval string            // time between two scrapes; default 1s
	WriteURL string            // where the server writes its samples; empty: nowhere
	Rules    []string          // rule files, evaluated at Interval
	Prefix   []string          // command that starts the server, for instance in a network namespace; it must not fork
	// MoreWriteURLs are further remote_write entries, such as paths.
	MoreWriteURLs []string
	// OutOfOrderWindow is its out_of_order_time_window; empty: none.
	OutOfOrderWindow string
}

// StartPrometheus starts a server and waits until it is ready.
func StartPrometheus(t testing.TB, o PrometheusOptions) *Prometheus {
	t.Helper()
	home := t.TempDir()
	p := &Prometheus{Name: o.Name, Web: Address(FreePort()), Data: filepath.Join(home, "data"), t: t}
	file := filepath.Join(home, "prometheus.yml")
	writeYAML(t, file, o.config())
	p.command = append(slices.Clone(o.Prefix), Debian(t, "prometheus", "prometheus"),
		"--config.file="+file, "--storage.tsdb.path="+p.Data, "--web.listen-address="+p.Web, "--storage.remote.flush-deadline=30s", "--web.enable-remote-write-receiver")
	p.Start()
	return p
}

// ReceiveURL is where the server takes remote write.
func (p *Prometheus) ReceiveURL() string { return "http://" + p.Web + "/api/v1/write" }

func (o PrometheusOptions) config() Map {
	interval := cmp.Or(o.Interval, "1s")
	config := Map{
		"global": Map{
			"scrape_interval": interval, "scrape_timeout": interval, "evaluation_interval": interval, "external_labels": o.Labels,
		},
		"rule_files": o.Rules,
	}
	if o.OutOfOrderWindow != "" {
		config["storage"] = Map{"tsdb": Map{"out_of_order_time_window": o.OutOfOrderWindow}}
	}
	if len(o.Targets) > 0 {
		config["scrape_configs"] = []Map{{
			"job_name": cmp.Or(o.Job, "clock"), "params": Map{"scraper": []string{strconv.Itoa(o.Scraper)}},
			"static_configs": []Map{{"targets": o.Targets}},
		}}
	}
	if o.WriteURL != "" {
		var entries []Map
		for _, url := range append([]string{o.WriteURL}, o.MoreWriteURLs...) {
			entries = append(entries, Map{
				"url": url, "remote_timeout": "5s", "metadata_config": Map{"send": false},
				"queue_config": Map{"min_shards": 2, "batch_send_deadline": "500ms", "min_backoff": "30ms", "max_backoff": "500ms"},
			})
		}
		config["remote_write"] = entries
	}
	return config
}

// Start starts the server, also after it was killed: its database stays.
func (p *Prometheus) Start() {
	p.Process = StartServer(p.t, p.Name, "http://"+p.Web+"/-/ready", nil, p.command[0], p.command[1:]...)
}

// Stop ends the server with SIGTERM, so that it first sends its last samples.
func (p *Prometheus) Stop() { p.Process.Terminate(p.t) }

// Metrics fetches the server's metrics page.
func (p *Prometheus) Metrics() (Metrics, error) {
	page, err := Get("http://" + p.Web + "/metrics")
	if err != nil {
		return nil, err
	}
	return parseMetrics(page)
}

// VictoriaMetrics is a real VictoriaMetrics server, from Debian's package. It stores every sample that it gets, repeated ones too.
type VictoriaMetrics struct {
	Web     string
	Process *Process

	t       testing.TB
	args    []string
	program string
}

// StartVictoriaMetrics starts a server and waits until it answers.
func StartVictoriaMetrics(t testing.TB, args ...string) *VictoriaMetrics {
	return StartVictoriaMetricsAt(t, Debian(t, "victoria-metrics", "victoria-metrics"), args...)
}

// StartVictoriaMetricsAt starts the version that is at a path.
func StartVictoriaMetricsAt(t testing.TB, program string, args ...string) *VictoriaMetrics {
	v := &VictoriaMetrics{Web: Address(FreePort()), t: t, program: program}
	v.args = append([]string{
		"-httpListenAddr=" + v.Web, "-storageDataPath=" + t.TempDir(),
		"-retentionPeriod=100y", "-memory.allowedBytes=256MB", "-search.latencyOffset=1s", // by default queries do not see the last 30 s
	}, args...)
	v.Start()
	return v
}

// Start starts the server, also after it was ended: its data stays.
func (v *VictoriaMetrics) Start() {
	v.Process = StartServer(v.t, "victoria-metrics", "http://"+v.Web+"/health", nil, v.program, v.args...)
}

// Stop ends the server with SIGTERM, so that it first writes its data to disk.
func (v *VictoriaMetrics) Stop() { v.Process.Terminate(v.t) }

// Flush makes all received samples visible to queries.
func (v *VictoriaMetrics) Flush() error {
	address := "http://" + v.Web + "/internal/force_flush"
	status, body, err := readAnswer(patientClient.Post(address, "", nil))
	if err != nil {
		return err
	}
	return expect.ErrorUnless(status == http.StatusOK, "%s responds with %d: %s", address, status, body)
}

// WriteURL returns the URL to which highlander or Prometheus writes.
func (v *VictoriaMetrics) WriteURL() string { return "http://" + v.Web + "/api/v1/write" }

// StartVMAgent starts vmagent from Debian's package with its defaults. It sends to the target, and returns the URL on which it takes remote
// write.
func StartVMAgent(t testing.TB, target string, args ...string) (*Process, string) {
	address := Address(FreePort())
	args = append([]string{
		"-httpListenAddr=" + address, "-remoteWrite.url=" + target, "-remoteWrite.tmpDataPath=" + t.TempDir(),
	}, args...)
	p := StartServer(t, "vmagent", "http://"+address+"/health", nil, Debian(t, "vmagent", "victoria-metrics"), args...)
	return p, "http://" + address + "/api/v1/write"
}

// StartHAProxy starts HAProxy, from Debian's package, with a configuration file, and returns the address on which it listens. The project's
// own files take their addresses from environment variables.
func StartHAProxy(t testing.TB, file string, env ...string) (address string) {
	address = Address(FreePort())
	env = append(env, "HIGHLANDER_BIND="+address, "QUERY_BIND="+address, "HAPROXY_STATS="+Address(FreePort()))
	StartServer(t, "haproxy", "http://"+address+"/-/ready", env, Debian(t, "haproxy", "haproxy"), "-db", "-f", file)
	return address
}

// StartHAProxy starts HAProxy in front of the nodes, and returns the URL to which sources write.
func (c *Cluster) StartHAProxy() (url string) {
	var env []string
	for i, n := range c.Nodes {
		env = append(env, fmt.Sprintf("HIGHLANDER_%d=%s", i+1, n.Web))
	}
	return "http://" + StartHAProxy(c.T, filepath.Join(Root(), "scripts", "haproxy.cfg"), env...) + "/api/v1/write"
}
