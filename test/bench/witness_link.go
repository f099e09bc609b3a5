package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	witnessRoundTrip = 50 * time.Millisecond
	// witnessPhase is how long the cluster is measured while it is healthy, and again without its leader.
	witnessPhase = 6 * scrapeInterval
)

// witnessLink is a cluster whose witness is behind a link.
type witnessLink struct {
	title   string
	kbits   int       // the speed of the link
	commits [3]string // the releases of the leader, the follower and the witness; empty: this build
}

var allOfLastRelease = [3]string{lastReleaseCommit, lastReleaseCommit, lastReleaseCommit}

var witnessLinks = []witnessLink{
	{title: "highlander", kbits: 10_000},
	{title: lastRelease, kbits: 10_000, commits: allOfLastRelease},
	{title: "highlander", kbits: 1000},
	{title: "highlander", kbits: 512},
}

// witnessLinkRun is such a cluster, and the load balancer in front of its full nodes.
type witnessLinkRun struct {
	witnessLink
	s        *harness.Stage
	cluster  *harness.Cluster
	sink     *windowSink
	write    string
	survivor atomic.Int32 // the node that gets the writes

	mu   sync.Mutex
	took []time.Duration // by each write of this phase, whether or not it succeeded
}

// measureWitnessLink measures the bytes that a distant witness needs for a real pair, before and after the leader dies.
// All clusters run at once, and each has its own queue in the servers.
func measureWitnessLink(s *harness.Stage, o options) {
	if !hasNamespaces("witness-link") {
		return
	}
	onOwnStage(s, func(s *harness.Stage) {
		var runs []*witnessLinkRun
		var queues []harness.Map
		for _, link := range witnessLinks {
			r := startWitnessLinkRun(s, link, o.congestion)
			runs, queues = append(runs, r), append(queues, (&relay{url: r.write}).queue(1))
		}
		idleWitness := runs[0].cluster.Nodes[2].Process
		before := wireBytes(s, idleWitness)
		time.Sleep(scrapeInterval)
		idle := (wireBytes(s, idleWitness) - before) * 8 / 1000 / scrapeInterval.Seconds()
		startSmallPair(s, scrapeInterval, func(int) []harness.Map { return queues })
		reports := make([]string, len(runs))
		var done sync.WaitGroup
		for i, r := range runs {
			done.Go(func() {
				reports[i] = r.measure("healthy")
				r.cluster.Nodes[0].Kill()
				r.survivor.Store(1)
				reports[i] += r.measure("the leader has died")
				reports[i] += r.measure("later")
			})
		}
		done.Wait()
		fmt.Printf("a real pair with %d series, and a witness %v away; IP packets in both directions:\n",
			smallPairSeries, witnessRoundTrip)
		fmt.Printf("  without any samples: %.0f kbit/s\n", idle)
		for i, r := range runs {
			fmt.Printf("  %d kbit/s, %s\n%s", r.kbits, r.title, reports[i])
		}
	})
}

func startWitnessLinkRun(s *harness.Stage, link witnessLink, congestion string) *witnessLinkRun {
	r := &witnessLinkRun{witnessLink: link, s: s, sink: newWindowSink(false)}
	wire := newNetwork(s, congestion, "n1", "n2", "witness", "storage")
	destination := harness.Map{"name": "sink", "url": serveSink(s, wire.Space("storage"), r.sink)}
	var nodes []*harness.Node
	for i, name := range []string{"n1", "n2", "witness"} {
		n := newNodeIn(s, wire.Space(name), destination)
		if link.commits[i] != "" {
			n.Program = harness.ReleaseBinary(s, link.commits[i])
		}
		nodes = append(nodes, n)
	}
	nodes[2].Set("node", "witness", true)
	wire.SetBetween([]string{"witness"}, []string{"n1", "n2"},
		faults.Link{Delay: witnessRoundTrip / 2, BytesPerSecond: link.kbits * 1000 / 8})
	r.cluster = harness.ClusterOf(s, nodes...).Start().WaitReady()
	r.cluster.MakeLeader(nodes[0])
	proxies := []http.Handler{proxyInto(wire.Space("n1")), proxyInto(wire.Space("n2"))}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		began := time.Now()
		proxies[r.survivor.Load()].ServeHTTP(w, request)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.took = append(r.took, time.Since(began))
	}))
	s.Cleanup(server.Close)
	r.write = server.URL + "/api/v1/write"
	return r
}

// measure describes the next witnessPhase.
func (r *witnessLinkRun) measure(title string) string {
	witness, leader := r.cluster.Nodes[2], []*harness.Process{r.cluster.Nodes[r.survivor.Load()].Process}
	read := func() (link, log, cpu, term, samples float64) {
		metrics, err := witness.Metrics()
		expect.NoError(r.s, err)
		return wireBytes(r.s, witness.Process), metrics.Sum("highlander_wal_appended_bytes_total"),
			cpuSeconds(r.s, leader), metrics.Sum("highlander_raft_term"), float64(r.sink.counted().samples)
	}
	r.takeWrites()
	link0, log0, cpu0, term0, samples0 := read()
	time.Sleep(witnessPhase)
	link, log, cpu, term, samples := read()
	samples -= samples0
	took, seconds := r.takeWrites(), witnessPhase.Seconds()
	return fmt.Sprintf("    %-20s %4.0f samples/s stored; %4.0f kbit/s; bytes per sample: %5.1f on the link, "+
		"%4.1f in its log; writes: median %v, slowest %v; leader %.4f cores; %.0f terms\n",
		title, samples/seconds, (link-link0)*8/1000/seconds, (link-link0)/samples, (log-log0)/samples,
		took[len(took)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond),
		(cpu-cpu0)/seconds, term-term0)
}

// takeWrites returns the sorted durations of the writes since the last call. The list is never empty.
func (r *witnessLinkRun) takeWrites() (took []time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	took, r.took = append(r.took, 0), nil
	slices.Sort(took)
	return took
}
