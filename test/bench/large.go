package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var largeLabels = flag.String("large-labels", "short,long", "the rows of the scenario large; long adds a label like cAdvisor's id")

// largeRun is a cluster to which a large pair writes.
type largeRun struct {
	name    string
	cluster *harness.Cluster
	servers [2]*writer
}

// measureLargePair runs this build and the last release side by side, each with a large pair that is named by labels. It
// compares the CPU time of their leaders in the steady state, and how long writes wait when one is killed or stopped.
func measureLargePair(s *harness.Stage, o options) {
	for labels := range strings.SplitSeq(*largeLabels, ",") {
		if labels != "short" && labels != "long" {
			s.Fatalf("unknown labels %q: want short or long", labels)
		}
		targets := max(cmp.Or(*failoverSeries, manySeries)/seriesOfTarget, scrapesOfRequest)
		site := largeSite{series: targets * seriesOfTarget, interval: 30 * time.Second, hasLongLabel: labels == "long"}
		fmt.Printf("a pair with %d series every %v and %s labels, three nodes:\n", site.series, site.interval, labels)
		onOwnStage(s, func(s *harness.Stage) { compareLargePairs(s, o, site) })
	}
}

func compareLargePairs(s *harness.Stage, o options, site largeSite) {
	var runs []*largeRun
	for _, c := range o.chosen([]competitor{{name: lastRelease}, {name: "this"}}) {
		program := ""
		if c.name == lastRelease {
			program = harness.ReleaseBinary(s, lastReleaseCommit)
		}
		runs = append(runs, &largeRun{name: c.name, cluster: startWithDefaults(s, program, &sink{counting: true})})
	}
	for _, r := range runs {
		r.startServers(s, site)
	}
	time.Sleep(*failoverHealthy - time.Duration(o.rounds)*site.interval)
	var leaders, followers []system
	for _, r := range runs {
		leaders = append(leaders, system{processes: []*harness.Process{r.cluster.Leader().Process}})
		followers = append(followers, system{processes: []*harness.Process{r.cluster.Others(r.cluster.Leader())[0].Process}})
	}
	cores := measureCores(s, slices.Concat(leaders, followers), o.rounds, site.interval)
	for i, r := range runs {
		fmt.Printf("  %-5s the leader takes %.3f cores, against %s %s; %d samples accepted\n", r.name, medianOf(cores[i]),
			runs[0].name, describeRatios(cores[i], cores[0]), r.cluster.Destination("sink").Samples.Accepted)
		fmt.Printf("        a follower takes %.3f cores and at most %d MiB, the leader %d MiB\n", medianOf(cores[len(runs)+i]),
			peakRSS(s, followers[i].processes)>>20, peakRSS(s, leaders[i].processes)>>20)
	}
	scraped := float64(site.series) * failoverHealthy.Seconds() / site.interval.Seconds()
	for _, r := range runs {
		if accepted := r.cluster.Destination("sink").Samples.Accepted; float64(accepted) < 0.9*scraped {
			s.Fatalf("%s has accepted %d of %.0f samples: the machine is too busy for this scenario", r.name, accepted, scraped)
		}
	}
	compareLeaderChanges(s, runs, "killed", (*harness.Node).Kill)
	compareLeaderChanges(s, runs, "stopped", (*harness.Node).Stop)
}

func compareLeaderChanges(s *harness.Stage, runs []*largeRun, how string, end func(*harness.Node)) {
	var waits []float64
	for _, r := range runs {
		waits = append(waits, r.changeLeader(s, how, end).Seconds())
	}
	if len(waits) == 2 {
		fmt.Printf("  against %s: %.2f, aim 0.33\n", lastRelease, waits[1]/waits[0])
	}
}

// startServers lets the pair write until the stage ends.
func (r *largeRun) startServers(s *harness.Stage, site largeSite) {
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	s.Cleanup(running.Wait)
	s.Cleanup(stop)
	for i := range r.servers {
		r.servers[i] = writerWithQuery(r.cluster, "")
		own := site
		own.replica = fmt.Sprint("prometheus-k8s-", i)
		own.start = time.Now().Add(time.Duration(i) * time.Second) // so that the first one is current
		// A real standby scrapes some targets nearly half an interval before the current source. The leader holds these
		// samples longest.
		phase := i * site.targets() * 9 / 20
		running.Go(func() { runLargeServer(ctx, own, phase, r.servers[i]) })
	}
}

// changeLeader measures the longest wait of a write when the leader ends, and the CPU time that the other nodes need
// meanwhile. The second figure depends less on what else the machine does. Then it starts the node again.
func (r *largeRun) changeLeader(s *harness.Stage, how string, end func(*harness.Node)) time.Duration {
	leader := r.cluster.Leader()
	var others []*harness.Process
	for _, n := range r.cluster.Others(leader) {
		others = append(others, n.Process)
	}
	takeWait := func() time.Duration { return max(r.servers[0].takeLongestWait(), r.servers[1].takeLongestWait()) }
	takeWait()
	countFailures := sendWithoutRetries(s, r.cluster.Others(leader)[0].WriteURL()+"?highlander_group=small&highlander_source=a")
	before := cpuSeconds(s, others)
	end(leader)
	time.Sleep(time.Second) // responses that were on their way have arrived by then
	since := time.Now()
	expect.EventuallyWithin(s, 5*time.Minute, "writes at the new leader", func() error {
		return errorUnless(r.servers[0].wasAcceptedAfter(since) && r.servers[1].wasAcceptedAfter(since), "a server waits")
	})
	wait := takeWait()
	fmt.Printf("  %-5s the leader is %s: writes wait %.1f s, in which the other nodes take %.1f s of CPU time\n",
		r.name, how, wait.Seconds(), cpuSeconds(s, others)-before)
	fmt.Printf("        a small sender that never retries loses %d requests\n", countFailures())
	leader.Start().WaitReady()
	time.Sleep(min(afterFault, *failoverHealthy)) // for the servers and the node to catch up
	return wait
}

// sendWithoutRetries sends up to twenty requests a second, until the returned function is called.
func sendWithoutRetries(s *harness.Stage, url string) (countFailures func() int) {
	ctx, stop := context.WithCancel(context.Background())
	s.Cleanup(stop)
	result := make(chan int, 1)
	go func() {
		failures := 0
		for sleepUntil(ctx, time.Now().Add(50*time.Millisecond)) {
			if sendOnce(url, smallScrape()) != nil {
				failures++
			}
		}
		result <- failures
	}()
	return func() int {
		stop()
		return <-result
	}
}
