package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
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
	pairSeries     = flag.Int("servers-series", serverSeries, "series of the pair in the scenario servers")
	captureDir     = flag.String("capture", "", "a directory for some requests of these scenarios, which benchmarks of internal/wire can read")
)

const serverSeries = 80_000

// externalLabels are those of a server that the Prometheus Operator runs, without its replica label.
var externalLabels = map[string]string{"cluster": "production-eu-west-1", "prometheus": "monitoring/k8s"}

// serversSettle is how long all competitors run on after the servers' end: longer than a standby needs to take over.
const serversSettle = 45 * time.Second

// pairCompetitors lists who receives the pair. The CPU time of the first is the base.
func pairCompetitors(s *harness.Stage, interval time.Duration) []competitor {
	list := []competitor{
		{name: "vmagent, deduplicating", share: 0.5, start: startDeduplicatingVMAgent(interval)},
		{name: "vmagent, forwarding both", share: 1, start: startVMAgent(false)},
		{name: "standalone", share: 0.5, start: startNodes(1)},
		{name: "standalone, " + lastRelease, share: 0.5, start: startNodes(1, asRelease(s, lastReleaseCommit))},
		{name: "three nodes", share: 0.5, start: startNodes(3)},
		{name: "three nodes, " + lastRelease, share: 0.5, start: startNodes(3, asRelease(s, lastReleaseCommit))},
	}
	if !vmagentHas(s, "no vmagent deduplicates", dedupFlag, dropLabelsFlag) {
		return list[1:]
	}
	return list
}

// vmagentHas reports whether the vmagent in PATH has all these flags. If not, it prints the consequence.
func vmagentHas(s *harness.Stage, consequence string, flags ...string) bool {
	vmagent := harness.Debian(s, "vmagent", "victoria-metrics")
	help, err := exec.Command(vmagent, "-help").CombinedOutput()
	expect.NoError(s, err)
	for _, name := range flags {
		if !bytes.Contains(help, []byte(" "+name)) {
			fmt.Printf("%s lacks %s, so %s: put a newer one into PATH\n", vmagent, name, consequence)
			return false
		}
	}
	return true
}

const dedupFlag, dropLabelsFlag = "-streamAggr.dedupInterval", "-streamAggr.dropInputLabels"

// dedupArgs makes a vmagent pass on one sample of the pair for each series and scrape interval.
func dedupArgs(interval time.Duration) []string {
	return []string{dedupFlag + "=" + interval.String(), dropLabelsFlag + "=prometheus_replica"}
}

func startDeduplicatingVMAgent(interval time.Duration) func(*harness.Stage, *sink) system {
	return func(s *harness.Stage, to *sink) system {
		p, write := harness.StartVMAgent(s, to.url(), dedupArgs(interval)...)
		return system{write: write, processes: []*harness.Process{p}}
	}
}

// measureRealPair lets two real Prometheus servers write to all competitors at the same time, and compares their CPU
// time. The rounds follow each other in one run, so that they measure the steady state.
func measureRealPair(s *harness.Stage, o options) {
	list := o.chosen(pairCompetitors(s, *serverInterval))
	if len(list) == 0 {
		s.Fatalf("-programs %q names none that can run in the scenario servers", o.programs)
	}
	onOwnStage(s, func(s *harness.Stage) {
		systems, sinks := make([]system, len(list)), make([]*sink, len(list))
		direct := newSink(s)
		urls := []string{direct.url()}
		for i, c := range list {
			sinks[i] = newSink(s)
			systems[i] = c.start(s, sinks[i])
			urls = append(urls, systems[i].write)
		}
		targets, pair := startExporters(s, *pairSeries), startRelay(s, "pair", urls)
		queue := pair.queue(1)
		servers := []*harness.Process{startServer(s, 0, targets, queue), startServer(s, 1, targets, queue)}
		time.Sleep(*serversWarmUp)
		before, began := pair.requests.Load(), time.Now()
		cores := measureCores(s, systems, o.rounds, *serversRound)
		rate := float64(pair.requests.Load()-before) * seriesPerRequest / time.Since(began).Seconds()
		var whileRunning []string
		for _, sys := range systems {
			whileRunning = append(whileRunning, describeStandbyUse(sys))
		}
		for _, server := range servers {
			server.Kill()
		}
		time.Sleep(serversSettle)
		sent := direct.countDistinct(s).distinct
		fmt.Printf("two Prometheus servers with %d series every %s, %.0f samples/s; CPU against %s:\n",
			*pairSeries, *serverInterval, rate, list[0].name)
		peaks := make([]int64, len(list))
		for i, sys := range systems {
			peaks[i] = peakRSS(s, sys.processes)
		}
		for i, c := range list {
			fmt.Printf("  %-24s %s; %.3f cores; peak RSS %d MiB\n", c.name,
				describeRatios(cores[i], cores[0]), medianOf(cores[i]), peakMiBOfEach(s, systems[i]))
			if release := releaseOf(list, c); release >= 0 {
				fmt.Printf("    CPU against %s: %s\n", lastRelease, describeRatios(cores[i], cores[release]))
			}
			printPeakRatios(list, i, peaks)
			checkShare(s, c, sinks[i].countDistinct(s), sent)
			if systems[i].cluster != nil {
				fmt.Printf("    while the servers ran: %s; in the end: %s\n", whileRunning[i], describeStandbyUse(systems[i]))
			}
		}
		if want := 2 * float64(*pairSeries) / serverInterval.Seconds(); rate < 0.9*want {
			s.Errorf("the servers sent %.0f samples/s, want %.0f: the machine is too busy for this scenario", rate, want)
		}
	})
}

func peakMiBOfEach(s *harness.Stage, sys system) (peaks []int64) {
	for _, p := range sys.processes {
		peaks = append(peaks, peakRSS(s, []*harness.Process{p})>>20)
	}
	return peaks
}

// printPeakRatios prints the peak memory of competitor i relative to the first competitor, and relative to the same
// setup running the last release. A cluster's peak is the peak of its largest node, normally the leader.
func printPeakRatios(list []competitor, i int, peaks []int64) {
	for _, other := range []int{0, releaseOf(list, list[i])} {
		if other >= 0 && other != i {
			fmt.Printf("    peak RSS against %s: %.2f\n", list[other].name, float64(peaks[i])/float64(peaks[other]))
		}
	}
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
	return startServerWithInterval(s, replica, *serverInterval, targets, queues...)
}

func startServerWithInterval(
	s *harness.Stage, replica int, interval time.Duration, targets []harness.Map, queues ...harness.Map,
) *harness.Process {
	name := fmt.Sprint("prometheus-k8s-", replica)
	labels := maps.Clone(externalLabels)
	labels["prometheus_replica"] = name
	return startNamedServer(s, name, labels, interval, targets, queues...)
}

// startNamedServer starts a real Prometheus server with these external labels.
func startNamedServer(
	s *harness.Stage, name string, labels map[string]string, interval time.Duration, targets []harness.Map,
	queues ...harness.Map,
) *harness.Process {
	home, address := s.TempDir(), harness.Address(harness.FreePort())
	config, err := json.Marshal(harness.Map{ // JSON is YAML
		"global":         harness.Map{"scrape_interval": interval.String(), "external_labels": labels},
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
