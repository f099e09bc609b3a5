package main

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

var idleRound = flag.Duration("idle-round", 20*time.Second, "how long a round of the scenario idle lasts")

// measureIdle compares the CPU time of three nodes that get no writes with that of the last release, at the same time.
func measureIdle(s *harness.Stage, o options) {
	onOwnStage(s, func(s *harness.Stage) {
		systems := []system{startNodes(3)(s, newSink(s)), startNodes(3, asRelease(s, lastReleaseCommit))(s, newSink(s))}
		time.Sleep(5 * time.Second) // for the work that follows an election
		cores := measureCores(s, systems, o.rounds, *idleRound)
		fmt.Printf("three idle nodes: %.4f cores; %s: %.4f cores\n", medianOf(cores[0]), lastRelease, medianOf(cores[1]))
		fmt.Printf("  CPU against %s: %s, aim 0.80\n", lastRelease, describeRatios(cores[0], cores[1]))
	})
}

// measureIdleDestinations compares the CPU time of an idle node that has many destinations with the last release's.
func measureIdleDestinations(s *harness.Stage, o options) {
	for _, count := range []int{100, 200} {
		onOwnStage(s, func(s *harness.Stage) {
			to, destinations := newSink(s), make([]harness.Map, count)
			for i := range destinations {
				destinations[i] = harness.DestinationAt(fmt.Sprint("team-", i), fmt.Sprint(to.url(), "?team=", i))
			}
			withAll := func(c *harness.Cluster) { c.Nodes[0].SetDestinations(destinations...) }
			systems := []system{startNodes(1, withAll)(s, to), startNodes(1, withAll, asRelease(s, lastReleaseCommit))(s, to)}
			time.Sleep(10 * time.Second) // for the work that follows a start
			cores := measureCores(s, systems, o.rounds, *idleRound)
			fmt.Printf("%d idle destinations: %.4f cores; %s: %.4f cores\n", count, medianOf(cores[0]), lastRelease, medianOf(cores[1]))
			fmt.Printf("  CPU against %s: %s\n", lastRelease, describeRatios(cores[0], cores[1]))
		})
	}
}

// measureSilentGroups compares the CPU time of a node whose pairs have all stopped sending with the last release's.
func measureSilentGroups(s *harness.Stage, o options) {
	const pairs = 1000
	onOwnStage(s, func(s *harness.Stage) {
		systems := []system{startNodes(1)(s, newSink(s)), startNodes(1, asRelease(s, lastReleaseCommit))(s, newSink(s))}
		sending, stop := context.WithTimeout(context.Background(), 3*groupInterval)
		defer stop()
		var servers sync.WaitGroup
		for _, server := range newPairTraffic(20, groupInterval).servers(pairs, time.Now().Add(-sendDeadline)) {
			servers.Go(func() { server.sendLive(sending, s, []string{systems[0].write, systems[1].write}) })
		}
		servers.Wait()
		time.Sleep(2 * time.Minute) // until the groups count as silent
		cores := measureCores(s, systems, o.rounds, *idleRound)
		fmt.Printf("%d silent pairs: %.4f cores; %s: %.4f cores\n", pairs, medianOf(cores[0]), lastRelease, medianOf(cores[1]))
		fmt.Printf("  CPU against %s: %s\n", lastRelease, describeRatios(cores[0], cores[1]))
	})
}
