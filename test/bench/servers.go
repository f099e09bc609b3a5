package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	serversWarmUp  = flag.Duration("servers-warm-up", time.Minute, "how long the scenario servers runs before it measures")
	serversRound   = flag.Duration("servers-round", 40*time.Second, "how long a round of the scenarios servers and disk lasts")
	serverInterval = flag.Duration("servers-interval", 4*time.Second, "the scrape interval in these scenarios")
	captureDir     = flag.String("capture", "", "a directory for some requests of these scenarios, which benchmarks of fsm/wire can read")
)

const serverSeries = 80_000

// externalLabels are those of a server that the Prometheus Operator runs, without its replica label.
var externalLabels = map[string]string{"cluster": "production-eu-west-1", "prometheus": "monitoring/k8s"}

// measureRealPair lets two real Prometheus servers write to all competitors at the same time, and compares their CPU
// time. The rounds follow each other in one run, so that they measure the steady state.
func measureRealPair(s *harness.Stage, o options) {
	list := o.chosen([]competitor{
		{name: "vmagent", start: startVMAgent(false)},
		{name: "standalone", start: startNodes(1)},
		{name: "standalone, " + lastRelease, start: startNodes(1, asRelease(s, lastReleaseCommit))},
		{name: "three nodes", start: startNodes(3)},
		{name: "three nodes, " + lastRelease, start: startNodes(3, asRelease(s, lastReleaseCommit))},
	})
	onOwnStage(s, func(s *harness.Stage) {
		systems, sinks := make([]system, len(list)), make([]*sink, len(list))
		var urls []string
		for i, c := range list {
			sinks[i] = newSink(s)
			systems[i] = c.start(s, sinks[i])
			urls = append(urls, systems[i].write)
		}
		targets, pair := startExporters(s, serverSeries), startRelay(s, "pair", urls)
		queue := pair.queue(1)
		servers := []*harness.Process{startServer(s, 0, targets, queue), startServer(s, 1, targets, queue)}
		time.Sleep(*serversWarmUp)
		before, began := pair.requests.Load(), time.Now()
		cores := measureCores(s, systems, o.rounds, *serversRound)
		rate := float64(pair.requests.Load()-before) * seriesPerRequest / time.Since(began).Seconds()
		for _, server := range servers {
			server.Kill()
		}
		fmt.Printf("two Prometheus servers with %d series every %s, %.0f samples/s; CPU against %s, aim 0.55:\n",
			serverSeries, *serverInterval, rate, list[0].name)
		for i, c := range list {
			fmt.Printf("  %-20s %s; %.3f cores; peak RSS %d MiB; %d samples at the storage\n", c.name,
				describeRatios(cores[i], cores[0]), medianOf(cores[i]), peakRSS(s, systems[i].processes)>>20, sinks[i].samples())
		}
		if want := 2 * serverSeries / serverInterval.Seconds(); rate < 0.9*want {
			s.Errorf("the servers sent %.0f samples/s, want %.0f: the machine is too busy for this scenario", rate, want)
		}
	})
}

// measureCores returns the cores that each system takes in each round.
func measureCores(s *harness.Stage, systems []system, rounds int, round time.Duration) [][]float64 {
	cores, before := make([][]float64, len(systems)), make([]float64, len(systems))
	for range rounds {
		for i, sys := range systems {
			before[i] = cpuSeconds(s, sys.processes)
		}
		time.Sleep(round)
		for i, sys := range systems {
			cores[i] = append(cores[i], (cpuSeconds(s, sys.processes)-before[i])/round.Seconds())
		}
	}
	return cores
}

func medianOf(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// describeRatios divides the figures of each round, and gives the median before the rounds.
func describeRatios(own, base []float64) string {
	ratios := make([]float64, len(own))
	for i := range ratios {
		ratios[i] = own[i] / base[i]
	}
	return fmt.Sprintf("%.2f of %.2f", medianOf(ratios), ratios)
}

func asRelease(s *harness.Stage, commit string) func(*harness.Cluster) {
	return func(c *harness.Cluster) {
		for _, n := range c.Nodes {
			n.Program = harness.ReleaseBinary(s, commit)
		}
	}
}

// startServer starts a real Prometheus server that names itself by the labels of the Operator.
func startServer(s *harness.Stage, replica int, targets []harness.Map, queues ...harness.Map) *harness.Process {
	name, home, address := fmt.Sprint("prometheus-k8s-", replica), s.TempDir(), harness.Address(harness.FreePort())
	labels := maps.Clone(externalLabels)
	labels["prometheus_replica"] = name
	config, err := json.Marshal(harness.Map{ // JSON is YAML
		"global":         harness.Map{"scrape_interval": serverInterval.String(), "external_labels": labels},
		"scrape_configs": []harness.Map{{"job_name": "kubernetes", "static_configs": targets}},
		"remote_write":   queues,
	})
	expect.NoError(s, err)
	file := filepath.Join(home, "prometheus.yml")
	expect.NoError(s, os.WriteFile(file, config, 0o644))
	env := []string{"GOGC=400"} // which leaves more of the machine to the programs that are measured
	return harness.StartServer(s, name, "http://"+address+"/-/ready", env, harness.Debian(s, "prometheus", "prometheus"),
		"--config.file="+file, "--storage.tsdb.path="+filepath.Join(home, "data"), "--web.listen-address="+address)
}

// relay hands each request of a server to several programs at once. So they all get the same bytes, and the server
// needs the CPU time of only one queue.
type relay struct {
	url      string
	requests atomic.Int64
}

// The requests with these numbers are captured.
const captureFrom, captureTo = 100, 180

func startRelay(s *harness.Stage, name string, urls []string) *relay {
	r := new(relay)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		sendToAll(s, urls, body)
		if n := r.requests.Add(1); *captureDir != "" && n >= captureFrom && n < captureTo {
			if err := os.WriteFile(filepath.Join(*captureDir, fmt.Sprint(name, "-", n)), body, 0o644); err != nil {
				s.Errorf("capture a request: %v", err)
			}
		}
	}))
	s.Cleanup(server.Close)
	r.url = server.URL
	return r
}

func sendToAll(s *harness.Stage, urls []string, body []byte) {
	var all sync.WaitGroup
	for _, url := range urls {
		all.Go(func() { sendUntilTaken(s, url, body) })
	}
	all.Wait()
}

// queue returns the remote_write entry for the relay, with the sizes that are the default since Prometheus 2.44.
func (r *relay) queue(shards int) harness.Map {
	return harness.Map{"url": r.url, "queue_config": harness.Map{
		"min_shards": shards, "max_shards": shards, "max_samples_per_send": seriesPerRequest, "capacity": 10_000,
	}}
}
