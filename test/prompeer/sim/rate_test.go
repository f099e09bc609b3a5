package sim

import (
	"flag"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

var byRate = flag.Bool("by-rate", false, "with -ordinary: fail only for a lost sample, or for a failure rate above the published one")

const (
	// publishedRate is the share of ordinary worlds that fail or meet a known fault, according to docs/guarantees.md.
	publishedRate = 0.01
	// falseAlarmChance is how often a run may exceed its limit although the true rate is the published one.
	falseAlarmChance = 0.02
)

// losesSample reports whether a failure is the loss of a sample of the current source, or a leak. No rate excuses that.
func losesSample(f failure) bool {
	return f.is(kindMissing, kindUndelivered, kindUndrained, kindPathLoses, kindAccountLacks, kindUnreported, kindLeak)
}

// faultyWorldsMax returns how many of the worlds may be faulty: a quantile of the Poisson distribution.
func faultyWorldsMax(worlds int, rate float64) int {
	mean, below := float64(worlds)*rate, 0.0
	for n := range worlds {
		logFactorial, _ := math.Lgamma(float64(n + 1))
		below += math.Exp(float64(n)*math.Log(mean) - mean - logFactorial)
		if below >= 1-falseAlarmChance {
			return n
		}
	}
	return worlds
}

func (t *tally) checkRate(test *testing.T) {
	if faulty, limit := t.row(rowFaulty).worlds, faultyWorldsMax(t.worlds, publishedRate); faulty > limit {
		test.Errorf("%d of %d worlds fail or meet a known fault; the published rate allows %d", faulty, t.worlds, limit)
	}
}

// failedSeedsText lists every seed that has failed, whether or not that fails the run.
func (t *tally) failedSeedsText() string {
	if len(t.failedSeeds) == 0 {
		return ""
	}
	return fmt.Sprintln("\nfailed seeds:", slices.Sorted(slices.Values(t.failedSeeds)))
}

func TestLimitOfFaultyWorldsAllowsForChance(t *testing.T) {
	expect.Equal(t, "with a mean of 2", faultyWorldsMax(2000, 0.001), 5)
	expect.Equal(t, "with a mean of 20", faultyWorldsMax(2000, 0.01), 30)
}
