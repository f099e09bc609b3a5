package faults

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	prometheusPort = 9090
	pairInterval   = 5 * time.Second
)

// realPair is two Prometheus servers with default flags and queues, three nodes, a spare one, and a Prometheus without an
// out-of-order window as the storage.
type realPair struct {
	*harness.Cluster
	wire    *Wire
	spare   *harness.Node
	servers map[string]*realServer
	began   time.Time
}

type realServer struct {
	t       *testing.T
	name    string
	space   *Space
	home    string
	target  string
	extra   string // more keys for the last remote_write entry
	process *harness.Process
	proxy   *harness.Process
}

func startRealPair(t *testing.T, prepare ...func(nodes []*harness.Node)) *realPair {
	t.Parallel()
	p := &realPair{wire: NewWire(t, 1, "n1", "n2", "n3", "n4", "lts", "a", "b"), servers: map[string]*realServer{}}
	storage := p.wire.Space("lts").AddressOf(prometheusPort)
	for _, name := range []string{"lts", "a", "b"} {
		p.servers[name] = &realServer{t: t, name: name, space: p.wire.Space(name), home: t.TempDir(), target: storage}
	}
	p.servers["lts"].write("prometheus.yml", "{}")
	p.servers["lts"].start("--web.enable-remote-write-receiver")
	var nodes []*harness.Node
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		nodes = append(nodes, newNode(t, p.wire.Space(id), harness.DestinationAt("lts", "http://"+storage+"/api/v1/write")))
	}
	for _, edit := range prepare {
		edit(nodes[:3])
	}
	p.spare = nodes[3]
	p.Cluster = harness.ClusterOf(t, nodes[:3]...).Start().WaitReady()
	return p
}

func (s *realServer) write(file, content string) {
	expect.NoError(s.t, os.WriteFile(filepath.Join(s.home, file), []byte(content), 0o600))
}

func (s *realServer) configure(urls ...string) {
	s.write("rules.yml", "groups: [{name: g, rules: [{alert: Watchdog, expr: vector(1)}]}]")
	s.write("prometheus.yml", fmt.Sprintf(`
global: {scrape_interval: %[1]s, evaluation_interval: %[1]s, external_labels: {cluster: prod, __replica__: %[2]s}}
rule_files: [rules.yml]
scrape_configs: [{job_name: app, static_configs: [{targets: [%[3]q]}]}]
remote_write: [{url: "%[4]s", %[5]s}]
`, pairInterval, s.name, s.target, strings.Join(urls, `"}, {url: "`), s.extra))
}

func (s *realServer) usePaths(nodes ...*harness.Node) {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, pathURL(n, s.name))
	}
	s.configure(urls...)
}

func pathURL(n *harness.Node, source string) string {
	return n.WriteURL() + "?highlander_group=prod&highlander_source=" + source + "&highlander_path=" + n.ID
}

// useProxy starts the server's own HAProxy, or starts it again.
func (s *realServer) useProxy(nodes ...*harness.Node) {
	if s.proxy != nil {
		s.proxy.Kill()
	}
	env := []string{"HIGHLANDER_BIND=127.0.0.1:6747"}
	for i, n := range nodes {
		env = append(env, fmt.Sprintf("HIGHLANDER_%d=%s", i+1, n.Web))
	}
	s.proxy = s.run(env, harness.Debian(s.t, "haproxy", "haproxy"), "-db", "-f", filepath.Join(harness.Root(), "scripts", "haproxy.cfg"))
	s.configure("http://127.0.0.1:6747/api/v1/write?highlander_group=prod&highlander_source=" + s.name)
}

func (s *realServer) run(env []string, command ...string) *harness.Process {
	all := append(s.space.Prefix(), command...)
	return harness.StartEnv(s.t, filepath.Base(command[0])+"-"+s.name, env, all[0], all[1:]...)
}

// start starts Prometheus on an empty disk.
func (s *realServer) start(flags ...string) {
	program := cmp.Or(os.Getenv("HIGHLANDER_SITE_PROMETHEUS"), harness.Debian(s.t, "prometheus", "prometheus"))
	s.process = s.run(nil, append([]string{
		program, "--config.file=" + filepath.Join(s.home, "prometheus.yml"), "--storage.tsdb.path=" + s.t.TempDir(),
		"--web.listen-address=" + s.space.AddressOf(prometheusPort),
	}, flags...)...)
	s.awaitLoad(0)
}

const loadedLine = "Completed loading of configuration file"

func (s *realServer) awaitLoad(before int) {
	expect.EventuallyWithin(s.t, 3*time.Minute, s.name+" to load its file", func() error {
		return expect.ErrorUnless(strings.Count(s.process.Output(), loadedLine) > before, "it has not")
	})
}

func (s *realServer) reload() {
	began, before := time.Now(), strings.Count(s.process.Output(), loadedLine)
	expect.NoError(s.t, s.process.Signal(syscall.SIGHUP))
	s.awaitLoad(before)
	s.t.Logf("the reload of %s takes %s", s.name, time.Since(began).Round(time.Second))
}

// startServers makes a current, and b its standby.
func (p *realPair) startServers(connect func(*realServer, ...*harness.Node)) {
	for _, name := range []string{"a", "b"} {
		connect(p.servers[name], p.Nodes...)
		p.servers[name].start()
		p.WaitCurrent("prod", "a")
	}
	p.began = time.Now()
	time.Sleep(40 * time.Second)
}

// storedTimes returns the sample times of a series at the storage, in seconds.
func (p *realPair) storedTimes(series string) (times []float64) {
	lts := p.servers["lts"].space
	response := expect.Value(lts.Client().Get("http://" + lts.AddressOf(prometheusPort) + "/api/v1/query?query=" + series + "[1h]"))
	defer response.Body.Close()
	var body struct {
		Data struct {
			Result []struct{ Values [][2]json.Number }
		}
	}
	expect.NoError(p.T, json.NewDecoder(response.Body).Decode(&body))
	expect.Equal(p.T, "series of "+series, len(body.Data.Result), 1)
	for _, sample := range body.Data.Result[0].Values {
		times = append(times, expect.Value(sample[0].Float64()))
	}
	return times
}

// expectNoHole waits until the storage has the present, and demands each scrape and each evaluation up to there.
func (p *realPair) expectNoHole(after string) {
	now := time.Now()
	for _, series := range []string{"up", "go_goroutines", "ALERTS"} {
		var times []float64
		expect.EventuallyWithin(p.T, 3*time.Minute, "new samples after "+after, func() error {
			time.Sleep(200 * time.Millisecond)
			times = p.storedTimes(series)
			return expect.ErrorUnless(times[len(times)-1] > float64(now.Unix()+1), "%s has none", series)
		})
		for i := 1; i < len(times); i++ {
			if distance := times[i] - times[i-1]; distance >= 1.9*pairInterval.Seconds() && times[i-1] > float64(p.began.Unix()) {
				p.T.Fatalf("after %s, %s has a hole of %.1f s at %s", after, series, distance, time.Unix(int64(times[i]), 0))
			}
		}
	}
	p.T.Logf("after %s there is no hole, and new samples are stored within %s", after, time.Since(now).Round(time.Second))
}
