package main

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

// apartLoss is the share of packets that get lost between two nodes, in each direction.
const apartLoss = 0.01

// measureNodesApart measures three nodes that have a network between them. Its rows run at once.
func measureNodesApart(s *harness.Stage, o options) {
	if !hasNamespaces("apart") {
		return
	}
	harness.Binary(s)
	roundTrips := []time.Duration{2 * time.Millisecond, 30 * time.Millisecond}
	lines, codes := make([]string, len(roundTrips)), make([]int, len(roundTrips))
	var done sync.WaitGroup
	for i, roundTrip := range roundTrips {
		done.Go(func() {
			codes[i] = harness.OnStage(func(s *harness.Stage) { lines[i] = writeToNodesApart(s, o, roundTrip) })
		})
	}
	done.Wait()
	fmt.Printf("three nodes with %.0f %% packet loss and %s, 20,000 series for %v:\n", 100*apartLoss, o.congestion, o.lasting)
	for i, roundTrip := range roundTrips {
		fmt.Printf("  round trip %-5v %s\n", roundTrip, lines[i])
	}
	if slices.Max(codes) != 0 {
		s.Errorf("apart failed")
	}
}

// writeToNodesApart writes to the first leader from its own namespace, and describes the result.
func writeToNodesApart(s *harness.Stage, o options, roundTrip time.Duration) string {
	names := []string{"n1", "n2", "n3"}
	wire := newNetwork(s, o.congestion, "n1", "n2", "n3", "storage")
	wire.SetBetween(names, names, faults.Link{Loss: apartLoss, Delay: roundTrip / 2})
	sink := newWindowSink(false)
	url := serveSink(s, wire.Space("storage"), sink)
	var nodes []*harness.Node
	for _, name := range names {
		nodes = append(nodes, newNodeIn(s, wire.Space(name), harness.Map{"name": "sink", "url": url}))
	}
	c := harness.ClusterOf(s, nodes...).Start().WaitReady()
	leader := c.Leader()
	from := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: wire.Space(leader.ID).Dial}}
	defer from.CloseIdleConnections()
	firstTerm := readTerm(s, c)

	const series = 20_000
	source, pause := newKubernetes(series, time.Now()), scrapeInterval*seriesPerRequest/series
	var took []time.Duration
	for began := time.Now(); time.Since(began) < o.lasting; {
		body, sent := source.nextBody(), time.Now()
		sendUntilTakenBy(s, from, leader.WriteURL()+sourceAQuery, body)
		took = append(took, time.Since(sent))
		time.Sleep(time.Until(began.Add(time.Duration(len(took)) * pause)))
	}
	c.WaitDrained("sink")
	elections, lost := readTerm(s, c)-firstTerm, len(took)*seriesPerRequest-sink.counted().samples
	if elections > 0 || lost > 0 {
		s.Errorf("round trip %v: %.0f elections, %d samples lost; want none", roundTrip, elections, lost)
	}
	slices.Sort(took)
	return fmt.Sprintf("%d writes: median %d ms, 99th percentile %d ms, slowest %d ms; %.0f elections, %d samples lost", len(took),
		took[len(took)/2].Milliseconds(), took[len(took)*99/100].Milliseconds(), took[len(took)-1].Milliseconds(), elections, lost)
}

// readTerm returns the Raft term of the leader. Each election raises it.
func readTerm(s *harness.Stage, c *harness.Cluster) float64 {
	term, err := c.Leader().Metric("highlander_raft_term")
	expect.NoError(s, err)
	return term
}
