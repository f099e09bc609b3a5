package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// yardstick is a release with which the CPU time for a pair is compared.
type yardstick struct {
	name, commit string
	aim          float64
}

var yardsticks = []yardstick{
	{name: "1.1.0", commit: harness.Release110, aim: 0.9},
	{name: "1.2.0", commit: harness.Release120, aim: 1.05},
	{name: "1.3.0", commit: harness.Release130, aim: 1.05},
}

// measurePairAgainstReleases compares the CPU time for a healthy pair with that of earlier releases.
func measurePairAgainstReleases(s *harness.Stage, o options) {
	programs := []string{""} // the binary under test
	chosen := slices.DeleteFunc(slices.Clone(yardsticks), func(y yardstick) bool {
		return len(o.chosen([]competitor{{name: y.name}})) == 0
	})
	for _, y := range chosen {
		programs = append(programs, harness.ReleaseBinary(s, y.commit))
	}
	for _, byLabels := range []bool{false, true} {
		cores := make([][]float64, len(programs))
		for round := range o.rounds {
			for turn := range programs {
				i := (round + turn) % len(programs) // no program is always the first of its round
				cores[i] = append(cores[i], coresForPair(s, programs[i], byLabels))
			}
		}
		fmt.Printf("a pair at 2 × 100,000 samples/s, named by labels: %t: %.3f cores\n", byLabels, cores[0])
		for i, y := range chosen {
			ratios := make([]float64, o.rounds)
			for round := range ratios {
				ratios[round] = cores[0][round] / cores[i+1][round]
			}
			slices.Sort(ratios)
			fmt.Printf("  CPU against %s: %.2f of %.2f, aim %.2f\n", y.name, ratios[len(ratios)/2], ratios, y.aim)
		}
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
