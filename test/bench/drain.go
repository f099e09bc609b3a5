package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	drainRequests = flag.Int("drain-requests", 3000, "requests in the backlog of the scenario drain")
	drainSeries   = flag.Int("drain-series", serverSeries, "series in that backlog")
)

// drainPace is a number of requests a second at which the leader still compresses every batch.
const drainPace = 150

// drainStorages are the kinds of storage to which a backlog is drained.
var drainStorages = []string{"sink", "victoria"}

// measureDrain compares how this build and the last release deliver a compressed backlog on a fast link. Each node has a
// paused destination for each storage and round, so that one backlog serves them all. For the sink, each round also has
// a forwarding vmagent that empties its queue.
func measureDrain(s *harness.Stage, o options) {
	onOwnStage(s, func(s *harness.Stage) {
		to := newSink(s)
		to.counting = true
		urls := map[string]string{"sink": to.url(), "victoria": harness.StartVictoriaMetrics(s).WriteURL()}
		own := startPaused(s, "", urls, o.rounds)
		release := startPaused(s, harness.ReleaseBinary(s, lastReleaseCommit), urls, o.rounds)
		writes := []string{own.WriteURL() + sourceAQuery, release.WriteURL() + sourceAQuery}
		agents := make([]queuedVMAgent, o.rounds)
		for i := range agents {
			agents[i] = startQueuedVMAgent(s)
			writes = append(writes, agents[i].write)
		}
		fillCompressed(s, writes...)
		for _, storage := range drainStorages {
			var ours, theirs drainRounds
			var ofAgents []float64
			for round := range o.rounds {
				theirs.add(s, release, fmt.Sprint(storage, round))
				ours.add(s, own, fmt.Sprint(storage, round))
				if storage == "sink" {
					ofAgents = append(ofAgents, agents[round].drain(s))
				}
			}
			fmt.Printf("a backlog of %d samples to %s, at %.0f samples/s; against %s:\n",
				*drainRequests*seriesPerRequest, storage, medianOf(ours.rate), lastRelease)
			fmt.Printf("  speed %s, aim 0.95; CPU %s; peak RSS %.0f against %.0f MiB\n",
				describeRatios(ours.rate, theirs.rate), describeRatios(ours.cpu, theirs.cpu), ours.rss, theirs.rss)
			if ofAgents != nil {
				fmt.Printf("  CPU against a forwarding vmagent, which takes %.3f s: %s; %s: %s\n", medianOf(ofAgents),
					describeRatios(ours.cpu, ofAgents), lastRelease, describeRatios(theirs.cpu, ofAgents))
			}
		}
	})
}

// startPaused starts a node whose destinations are all paused. An empty program is the binary under test.
func startPaused(s *harness.Stage, program string, urls map[string]string, rounds int) *harness.Node {
	var names []string
	var destinations []harness.Map
	for _, storage := range drainStorages {
		for round := range rounds {
			name := fmt.Sprint(storage, round)
			names = append(names, name)
			destinations = append(destinations, harness.Map{"name": name, "url": urls[storage] + "?round=" + name})
		}
	}
	n := harness.NewNode(s, "n1", destinations...)
	n.Program = program
	n.Start().WaitReady()
	for _, name := range names {
		n.Must("destination", "pause", name)
	}
	return n
}

// fillCompressed writes a request a second until the nodes compress their backlog, and then the rest.
func fillCompressed(s *harness.Stage, urls ...string) {
	scrapes := *drainRequests*seriesPerRequest / *drainSeries + 1
	site := newKubernetes(*drainSeries, time.Now().Add(-time.Duration(scrapes)*scrapeInterval))
	send := func(int) { sendToAll(s, urls, site.nextBody()) }
	slow := min(int(untilCompressed.Seconds()), *drainRequests)
	runAtPace(1, slow, 1, send)
	runAtPace(1, *drainRequests-slow, drainPace, send)
}

// drainRounds has the samples a second, the seconds of CPU time and the peak MiB of each round.
type drainRounds struct{ rate, cpu, rss []float64 }

func (r *drainRounds) add(s *harness.Stage, n *harness.Node, destination string) {
	processes, samples := []*harness.Process{n.Process}, uint64(*drainRequests*seriesPerRequest)
	resetPeakRSS(s, n.Process)
	before, began := cpuSeconds(s, processes), time.Now()
	n.Must("destination", "resume", destination)
	expect.EventuallyWithin(s, 10*time.Minute, "every sample at "+destination, func() error {
		d, err := n.Destination(destination)
		return errorUnless(d.Samples.Delivered == samples, "%d of %d samples, %v", d.Samples.Delivered, samples, err)
	})
	r.rate = append(r.rate, float64(samples)/time.Since(began).Seconds())
	r.cpu = append(r.cpu, cpuSeconds(s, processes)-before)
	r.rss = append(r.rss, float64(peakRSS(s, processes)>>20))
}

// queuedVMAgent is a forwarding vmagent whose storage is down, so that it queues what it receives.
type queuedVMAgent struct {
	system
	to *sink
}

func startQueuedVMAgent(s *harness.Stage) queuedVMAgent {
	to := newSink(s)
	to.counting = true
	to.refuse(true)
	// The sink reads only Snappy. Blocks that were queued as zstd would have to be recompressed.
	p, write := harness.StartVMAgent(s, to.url(), "-remoteWrite.forcePromProto", "-remoteWrite.retryMaxTime=1s")
	return queuedVMAgent{system{write: write, processes: []*harness.Process{p}}, to}
}

// drain ends the outage, and returns the seconds of CPU time until the queue is empty.
func (a queuedVMAgent) drain(s *harness.Stage) float64 {
	const silence = 1500 * time.Millisecond // longer than its pause between attempts
	before := cpuSeconds(s, a.processes)
	a.to.refuse(false)
	expect.EventuallyWithin(s, 10*time.Minute, "the end of vmagent's queue", func() error {
		a.to.mu.Lock()
		defer a.to.mu.Unlock()
		return errorUnless(a.to.requests > 0 && time.Since(a.to.last) > silence, "%d requests", a.to.requests)
	})
	return cpuSeconds(s, a.processes) - before
}
