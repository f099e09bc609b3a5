package main

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// The release with which all scenarios compare this build.
const (
	lastRelease       = "1.14.0"
	lastReleaseCommit = harness.Release1140
)

type pairSetup struct {
	name               string
	byLabels, isOutage bool
	aim                float64
}

var pairSetups = []pairSetup{
	{name: "named in the URL", aim: 1.03},
	{name: "named by labels", byLabels: true, aim: 1.03},
	{name: "while the storage is down", isOutage: true, aim: 1.15},
}

// measurePairAgainstRelease compares the CPU time for a healthy pair with that of the last release. Both run at the
// same time, because the speed of a shared machine drifts by more than the difference.
func measurePairAgainstRelease(s *harness.Stage, o options) {
	programs := []string{"", harness.ReleaseBinary(s, lastReleaseCommit)} // the first is the binary under test
	for _, setup := range pairSetups {
		cores := make([][]float64, len(programs))
		for range o.rounds {
			var both sync.WaitGroup
			for i, program := range programs {
				both.Go(func() { cores[i] = append(cores[i], coresForPair(s, program, setup)) })
			}
			both.Wait()
		}
		fmt.Printf("a pair at 2 × 100,000 samples/s, %s: %.3f cores\n", setup.name, cores[0])
		fmt.Printf("  CPU against %s: %s, aim %.2f\n", lastRelease, describeRatios(cores[0], cores[1]), setup.aim)
	}
}

// coresForPair returns the cores that one node needs for a pair. An empty program is the binary under test.
func coresForPair(s *harness.Stage, program string, setup pairSetup) (cores float64) {
	onOwnStage(s, func(s *harness.Stage) {
		warmUp := 5 * time.Second
		_, sys := startOneNode(s, func(n *harness.Node) {
			withFills(true)(n)
			n.Program = cmp.Or(program, n.Program)
			if setup.isOutage {
				n.SetDestinations(harness.DestinationAt("down", "http://"+harness.Address(harness.FreePort())))
				warmUp = untilCompressed
			}
		})
		cores = sendNamedFleets(s, sys, 100_000, warmUp, setup.byLabels, []string{"a", "b"}).cpu
	})
	return cores
}
