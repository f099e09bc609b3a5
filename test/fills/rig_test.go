package fills

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// pace has the times of a run.
type pace struct {
	interval time.Duration // between two scrapes
	deadline time.Duration // batch_send_deadline
	failover time.Duration // sources.failover_timeout
	maxLag   time.Duration // sources.max_lag
	shards   int
}

var (
	quick    = pace{interval: 3 * time.Second, deadline: 200 * time.Millisecond, failover: 10 * time.Second, maxLag: 16 * time.Second, shards: 2}
	defaults = pace{interval: 15 * time.Second, deadline: 5 * time.Second, failover: 15 * time.Second, maxLag: time.Minute, shards: 1}
)

// atBothPaces runs a test quickly, and before a release also with the default settings.
func atBothPaces(t *testing.T, test func(t *testing.T, p pace)) {
	t.Parallel()
	t.Run("quick", func(t *testing.T) {
		t.Parallel()
		test(t, quick)
	})
	t.Run("defaults", func(t *testing.T) {
		harness.OnlyForRelease(t)
		t.Parallel()
		test(t, defaults)
	})
}

// rig has a cluster, its two storages, and an exporter that serves all targets.
type rig struct {
	*harness.Cluster
	pace
	vm       *harness.VictoriaMetrics
	receiver *harness.Prometheus
	exporter *exporter
}

func startRig(t *testing.T, nodes int, p pace) *rig {
	r := &rig{pace: p, vm: harness.StartVictoriaMetrics(t), exporter: startExporter(t)}
	r.receiver = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "receiver"})
	r.Cluster = harness.NewCluster(t, nodes,
		harness.DestinationAt("vm", r.vm.WriteURL()), harness.DestinationAt("tsdb", r.receiver.ReceiveURL()))
	r.Set("sources", "failover_timeout", p.failover.String()).Set("sources", "max_lag", p.maxLag.String())
	r.Set("sources", "preempt_after", (p.interval * 2 / 3).String()).Start().WaitReady() // so that the status is fresh
	return r
}

// exporter serves a counter, and a histogram of three buckets, that show the time. Faults change its responses.
type exporter struct {
	address string
	began   time.Time

	mu     sync.Mutex
	faults map[string]fault // by job
}

// fault may change the response to a scrape. It returns more lines, or false if the scrape fails.
type fault func(r *http.Request, server string, target int) (lines string, ok bool)

func startExporter(t *testing.T) *exporter {
	e := &exporter{began: time.Now(), faults: map[string]fault{}}
	s := httptest.NewServer(e)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	e.address = s.Listener.Addr().String()
	return e
}

func (e *exporter) set(job string, f fault) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faults[job] = f
}

func (e *exporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	e.mu.Lock()
	f := e.faults[q.Get("job")]
	e.mu.Unlock()
	target, _ := strconv.Atoi(q.Get("target")) // the test itself has written the number
	lines, ok := "", true
	if f != nil {
		lines, ok = f(r, q.Get("server"), target)
	}
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	labels, now := "", time.Since(e.began).Milliseconds()
	if q.Get("job") == jobSites {
		labels = `cluster="db",`
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4")
	fmt.Fprintf(w, "%sclock_total{%s} %d\n", lines, labels, now)
	for _, le := range []string{"1", "2", "+Inf"} {
		fmt.Fprintf(w, "clock_bucket{%sle=%q} %d\n", labels, le, now)
	}
}

// job is a scrape job of one server, which it writes to a group of the same name.
type job struct {
	name     string
	targets  []int
	interval time.Duration // 0: that of the pace
	timeout  time.Duration // 0: a third of the interval
	relabel  []harness.Map // metric_relabel_configs
	paths    []string      // the values of highlander_path, each with a remote_write entry of its own
	query    string        // the parameters of the write URL; empty: they name the group and the source
}

func numbers(from, to int) (list []int) {
	for n := from; n < to; n++ {
		list = append(list, n)
	}
	return list
}

// server is a real Prometheus server.
type server struct {
	name, home, web string
	jobs            []job
	rig             *rig
	process         *harness.Process
	proxy           *httptest.Server
	isConnected     atomic.Bool
	statusByPath    atomic.Pointer[map[string]int] // the writes through these paths get this status
	unanswered      atomic.Pointer[string]         // the next request for this group gets no response
	unusable        [][2]time.Time                 // see cannotSupply
}

// cannotSupply says that highlander never gets the server's scrapes of a period in time. So they are not expected in
// place of the other server's, which a slow machine may make fail.
func (s *server) cannotSupply(from, until time.Time) {
	s.unusable = append(s.unusable, [2]time.Time{from, until})
}

// usableScrapes reads the server's database, without the periods of cannotSupply.
func (s *server) usableScrapes() database {
	all := dump(s.rig.T, s.data())
	for series, samples := range all {
		for _, period := range s.unusable {
			samples = slices.DeleteFunc(samples, func(one sample) bool {
				return period[0].UnixMilli() <= one.time && one.time < period[1].UnixMilli()
			})
		}
		all[series] = samples
	}
	return all
}

const rules = `
groups:
  - name: test
    rules:
      - {record: "job:up:sum", expr: 'sum by (job) (up{job="cut"})'}
      - {alert: TargetDown, expr: 'up{job="cut"} == 0'}
      - {alert: Flagged, expr: 'flag == 1'}
`

// startServer starts a server whose writes fail until connect.
func (r *rig) startServer(name string, node int, jobs ...job) *server {
	s := &server{name: name, home: r.T.TempDir(), web: harness.Address(harness.FreePort()), jobs: jobs, rig: r}
	to := &url.URL{Scheme: "http", Host: r.Nodes[node%len(r.Nodes)].Web}
	forward := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(to) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	s.proxy = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if byPath := s.statusByPath.Load(); byPath != nil {
			if status := (*byPath)[r.URL.Query().Get("highlander_path")]; status != 0 {
				w.WriteHeader(status)
				return
			}
		}
		if !s.isConnected.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if group := s.unanswered.Load(); group != nil && *group == r.URL.Query().Get("highlander_group") && s.unanswered.CompareAndSwap(group, nil) {
			_, _ = io.Copy(io.Discard, r.Body) // the server notices the end of the connection only then
			<-r.Context().Done()
			return
		}
		forward.ServeHTTP(w, r)
	}))
	r.T.Cleanup(s.proxy.Close)
	var scrapes, writes []harness.Map
	for _, j := range jobs {
		s.discover(j.name, j.targets)
		scrapes, writes = append(scrapes, s.scrapeConfig(j)), append(writes, s.writeConfigs(j)...)
	}
	expect.NoError(r.T, os.WriteFile(filepath.Join(s.home, "rules.yml"), []byte(rules), 0o600))
	s.writeJSON("prometheus.yml", harness.Map{
		"global": harness.Map{
			"evaluation_interval": r.interval.String(), "external_labels": harness.Map{"cluster": "prod", "__replica__": name},
		},
		"rule_files": []string{"rules.yml"}, "scrape_configs": scrapes, "remote_write": writes,
	})
	s.start()
	return s
}

func (s *server) scrapeConfig(j job) harness.Map {
	interval := s.rig.interval
	if j.interval > 0 {
		interval = j.interval
	}
	return harness.Map{
		"job_name": j.name, "scrape_interval": interval.String(), "scrape_timeout": fmt.Sprint(cmp.Or(j.timeout, max(interval/3, time.Second)).Milliseconds(), "ms"),
		"params":          harness.Map{"job": []string{j.name}, "server": []string{s.name}},
		"file_sd_configs": []harness.Map{{"files": []string{j.name + ".json"}}}, "metric_relabel_configs": j.relabel,
	}
}

func (s *server) writeConfigs(j job) (entries []harness.Map) {
	if len(j.paths) == 0 {
		return []harness.Map{s.writeConfig(j)}
	}
	for _, path := range j.paths {
		entry := s.writeConfig(j)
		entry["name"] = j.name + path
		entry["url"] = fmt.Sprint(entry["url"], "&highlander_path=", path)
		entries = append(entries, entry)
	}
	return entries
}

func (s *server) writeConfig(j job) harness.Map {
	query := j.query
	if query == "" {
		query = "highlander_group=" + j.name + "&highlander_source=" + s.name
	}
	return harness.Map{
		"name": j.name, "url": s.proxy.URL + "/api/v1/write?" + query, "metadata_config": harness.Map{"send": false},
		"write_relabel_configs": []harness.Map{{"action": "keep", "source_labels": []string{"job"}, "regex": j.name}},
		"queue_config": harness.Map{
			"min_shards": s.rig.shards, "batch_send_deadline": s.rig.deadline.String(), "max_backoff": s.rig.deadline.String(),
		},
	}
}

// discover sets the targets of a job.
func (s *server) discover(job string, targets []int) {
	groups := []harness.Map{}
	for _, n := range targets {
		groups = append(groups, harness.Map{
			"targets": []string{s.rig.exporter.address},
			"labels":  harness.Map{"instance": fmt.Sprint("t", n), "__param_target": fmt.Sprint(n)},
		})
	}
	text, err := json.Marshal(groups)
	expect.NoError(s.rig.T, err)
	s.writeFile(job+".json", text)
}

// writeJSON writes a configuration file. JSON is YAML too.
func (s *server) writeJSON(name string, content harness.Map) {
	text, err := json.Marshal(content)
	expect.NoError(s.rig.T, err)
	s.writeFile(name, text)
}

func (s *server) writeFile(name string, text []byte) {
	file := filepath.Join(s.home, name)
	expect.NoError(s.rig.T, os.WriteFile(file+".new", text, 0o600))
	expect.NoError(s.rig.T, os.Rename(file+".new", file))
}

func (s *server) data() string { return filepath.Join(s.home, "data") }

func (s *server) start() {
	t := s.rig.T
	s.process = harness.StartServer(t, "prometheus-"+s.name, "http://"+s.web+"/-/ready", nil, harness.Debian(t, "prometheus", "prometheus"),
		"--config.file="+filepath.Join(s.home, "prometheus.yml"), "--storage.tsdb.path="+s.data(), "--web.listen-address="+s.web,
		"--storage.remote.flush-deadline=2s")
}

func (s *server) stop() { s.process.Terminate(s.rig.T) }

// connect makes a the current source of the groups, and b their standby. It returns when both have sent a few scrapes.
func (r *rig) connect(a, b *server, groups ...string) {
	a.isConnected.Store(true)
	for _, group := range groups {
		r.WaitCurrent(group, a.name)
	}
	b.isConnected.Store(true)
	r.waitScrapes(a, 2, groups...)
	r.waitScrapes(b, 0, groups...)
}

// waitScrapes waits until a source has sent samples to each group that are so many intervals newer than this call.
func (r *rig) waitScrapes(s *server, intervals int, groups ...string) {
	r.waitSent(s, time.Now().Add(time.Duration(intervals)*r.interval), groups...)
}

func (r *rig) waitSent(s *server, until time.Time, groups ...string) {
	time.Sleep(time.Until(until))
	r.WaitStatus("new samples of "+s.name, func(status harness.Status) error {
		late := slices.DeleteFunc(slices.Clone(groups), func(name string) bool {
			g, _ := status.Group(name)
			return g.Source(s.name).NewestSampleAt.After(until)
		})
		return expect.ErrorUnless(len(late) == 0, "the groups %v have none", late)
	})
}

// waitProblem waits for a problem whose subject, text or action has all these words.
func (r *rig) waitProblem(kind string, words ...string) {
	expect.EventuallyWithin(r.T, 3*r.maxLag+expect.Patience, "the problem "+kind, func() error {
		time.Sleep(200 * time.Millisecond)
		problems := r.Status().Problems
		return expect.ErrorUnless(slices.ContainsFunc(problems, func(p harness.Problem) bool {
			return p.Kind == kind && containsAll(p.Subject+" "+p.Text+" "+p.Action, words)
		}), "none with %q in %+v", words, problems)
	})
}

// filled returns how many samples of a group are fills.
func (r *rig) filled(group string) float64 {
	m, err := r.Leader().Metrics()
	expect.NoError(r.T, err)
	return m.Sum("highlander_source_samples_filled_total", "group", group)
}
