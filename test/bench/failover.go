package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	failoverSeries  = flag.Int("failover-series", 0, "series in the scenarios failover and large; 0: 2000000, and in failover also 200000")
	failoverHealthy = flag.Duration("failover-healthy", 5*time.Minute, "how long the pair of these scenarios is healthy at first")
	failoverWitness = flag.Bool("failover-witness", false, "make the third node of these scenarios a witness")
	failoverAlso    = flag.String("failover-storage", "", "the write URL of a real storage that gets the samples of these scenarios too")
)

// afterFault is how long the scenario failover watches a fault, and lets the cluster recover from it.
const afterFault = time.Minute

// failoverCosts is what two faults cost a large pair: first its current server dies, and after its return the leader.
type failoverCosts struct {
	cores                 float64       // of all nodes, while all is well
	leaderWait, smallWait time.Duration // the longest wait of a write, after the leader's death
	serverWait, silence   time.Duration // the same after the server's death, and how long the storage got nothing
	healthyWait           time.Duration
	rssBefore, rssPeak    int64 // of the leader, before and after the server's death
	holes, behind         int
}

// measureFailover compares the failovers of a large pair with those of the last release.
func measureFailover(s *harness.Stage, o options) {
	rows := []int{200_000, 2_000_000}
	if *failoverSeries > 0 {
		rows = []int{max(*failoverSeries/seriesOfTarget, scrapesOfRequest) * seriesOfTarget}
	}
	for _, series := range rows {
		site := largeSite{series: series, interval: 30 * time.Second}
		if series > 2_000_000 {
			site.interval = time.Minute
		}
		costs := map[string]failoverCosts{}
		for _, c := range o.chosen([]competitor{{name: lastRelease}, {name: "this"}}) {
			program := ""
			if c.name != "this" {
				program = harness.ReleaseBinary(s, lastReleaseCommit)
			}
			onOwnStage(s, func(s *harness.Stage) { costs[c.name] = failOver(s, program, site) })
			costs[c.name].print(c.name, site)
		}
		if len(costs) == 2 {
			costs["this"].compare(costs[lastRelease])
		}
	}
}

func (c failoverCosts) print(program string, site largeSite) {
	fmt.Printf("%s, a pair with %d series every %v, three nodes:\n", program, site.series, site.interval)
	fmt.Printf("  healthy: %.2f cores; the longest wait of a write %.2f s\n", c.cores, c.healthyWait.Seconds())
	fmt.Printf("  the leader is killed: writes wait %.1f s, those of a small pair %.1f s\n", c.leaderWait.Seconds(), c.smallWait.Seconds())
	fmt.Printf("  the current server dies: writes wait %.1f s, the storage gets nothing for %.1f s, the leader grows from %d to %d MiB\n",
		c.serverWait.Seconds(), c.silence.Seconds(), c.rssBefore>>20, c.rssPeak>>20)
	fmt.Printf("  at the storage: %d holes, %d series that are not up to date\n", c.holes, c.behind)
}

func (c failoverCosts) compare(old failoverCosts) {
	fmt.Printf("against %s, aim 1.00: wait for a leader %.2f; for a server %.2f; silence %.2f\n", lastRelease,
		c.leaderWait.Seconds()/old.leaderWait.Seconds(), c.serverWait.Seconds()/old.serverWait.Seconds(),
		c.silence.Seconds()/old.silence.Seconds())
	fmt.Printf("  CPU while healthy %.2f, aim 1.00; the leader's growth %.2f, aim 1.25\n\n",
		c.cores/old.cores, float64(c.rssPeak)/float64(c.rssBefore))
}

// failOver runs a large and a small pair through both faults. An empty program is the binary under test.
func failOver(s *harness.Stage, program string, site largeSite) (costs failoverCosts) {
	sink := &largeSink{site: site, newest: make([]int64, site.series)}
	cluster := startWithDefaults(s, program, sinkHandler(&sink.mu, sink.store))
	site.start = time.Now()

	var servers sync.WaitGroup
	defer servers.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	untilDeath, killServer := context.WithCancel(ctx)
	defer killServer()
	a, b := writerOf(cluster, "large", "a"), writerOf(cluster, "large", "b")
	smallA, smallB := writerOf(cluster, "small", "a"), writerOf(cluster, "small", "b")
	standbySite := site
	standbySite.start = site.start.Add(time.Second) // so that a is current
	servers.Go(func() { runLargeServer(untilDeath, site, 0, a) })
	servers.Go(func() { runLargeServer(ctx, standbySite, site.targets()/3, b) })
	servers.Go(func() { runSmallServer(ctx, smallA) })
	servers.Go(func() { runSmallServer(ctx, smallB) })
	waitOf := func(a, b *writer) time.Duration { return max(a.takeLongestWait(), b.takeLongestWait()) }

	time.Sleep(*failoverHealthy / 2)
	var processes []*harness.Process
	for _, n := range cluster.Nodes {
		processes = append(processes, n.Process)
	}
	waitOf(a, b)
	before := cpuSeconds(s, processes)
	time.Sleep(*failoverHealthy / 2)
	costs.cores = (cpuSeconds(s, processes) - before) / (*failoverHealthy / 2).Seconds()
	costs.healthyWait = waitOf(a, b)

	leader := cluster.Leader()
	costs.rssBefore = resetPeakRSS(s, leader.Process)
	sink.takeLongestSilence()
	killServer()
	time.Sleep(afterFault)
	costs.serverWait, costs.silence = b.takeLongestWait(), sink.takeLongestSilence()
	costs.rssPeak = peakRSS(s, []*harness.Process{leader.Process})

	servers.Go(func() { runLargeServer(ctx, site, 0, a) })
	time.Sleep(*failoverHealthy * 2 / 5) // by default, until the standby buffer is as full as before
	waitOf(a, b)
	waitOf(smallA, smallB)
	cluster.Leader().Kill()
	time.Sleep(afterFault)
	costs.leaderWait, costs.smallWait = waitOf(a, b), waitOf(smallA, smallB)

	end := time.Now().Add(-10 * time.Second) // later scrapes may still wait for their request to fill
	for range 60 {
		if costs.holes, costs.behind = sink.count(end); costs.behind == 0 {
			break
		}
		time.Sleep(time.Second)
	}
	return costs
}

// startWithDefaults starts three nodes with default settings.
func startWithDefaults(s *harness.Stage, program string, sink http.Handler) *harness.Cluster {
	address := harness.Address(harness.FreePort())
	l, err := net.Listen("tcp", address)
	expect.NoError(s, err)
	server := &http.Server{Handler: sink}
	go func() { _ = server.Serve(l) }()
	s.Cleanup(func() { _ = server.Close() })
	destinations := []harness.Map{{"name": "sink", "url": "http://" + address + "/api/v1/write"}}
	if *failoverAlso != "" {
		destinations = append(destinations, harness.Map{"name": "storage", "url": *failoverAlso})
	}
	c := harness.NewCluster(s, 3, destinations...)
	for _, n := range c.Nodes {
		n.Program = cmp.Or(program, n.Program)
	}
	if *failoverWitness {
		c.Nodes[2].Set("node", "witness", true)
		defer c.MakeLeader(c.Nodes[0])
	}
	return c.Start().WaitReady()
}

// writerOf returns a writer that begins with the leader.
func writerOf(c *harness.Cluster, group, source string) *writer {
	return writerWithQuery(c, "?highlander_group="+group+"&highlander_source="+source)
}

func writerWithQuery(c *harness.Cluster, query string) *writer {
	w := &writer{node: slices.Index(c.Nodes, c.Leader())}
	for _, n := range c.Nodes {
		w.urls = append(w.urls, n.WriteURL()+query)
	}
	return w
}
