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
	lastRelease       = "1.9.0"
	lastReleaseCommit = harness.Release190
)

// measurePairAgainstRelease compares the CPU time for a healthy pair with that of the last release. Both run at the
// same time, because the speed of a shared machine drifts by more than the difference.
func measurePairAgainstRelease(s *harness.Stage, o options) {
	programs := []string{"", harness.ReleaseBinary(s, lastReleaseCommit)} // the first is the binary under test
	for _, byLabels := range []bool{false, true} {
		cores := make([][]float64, len(programs))
		for range o.rounds {
			var both sync.WaitGroup
			for i, program := range programs {
				both.Go(func() { cores[i] = append(cores[i], coresForPair(s, program, byLabels)) })
			}
			both.Wait()
		}
		fmt.Printf("a pair at 2 × 100,000 samples/s, named by labels: %t: %.3f cores\n", byLabels, cores[0])
		fmt.Printf("  CPU against %s: %s, aim 1.05\n", lastRelease, describeRatios(cores[0], cores[1]))
	}
}

// coresForPair returns the cores that one node needs for a pair. An empty program is the binary under test.
func coresForPair(s *harness.Stage, program string, byLabels bool) (cores float64) {
	onOwnStage(s, func(s *harness.Stage) {
		_, sys := startOneNode(s, func(n *harness.Node) {
			withFills(true)(n)
			n.Program = cmp.Or(program, n.Program)
		})
		cores = sendNamedFleets(s, sys, 100_000, 5*time.Second, byLabels, []string{"a", "b"}).cpu
	})
	return cores
}
