package upgrade

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The full node that had the whole backlog is gone. The other one gets the rest from the witness's directory.
func TestWitnessOfAReleaseSuppliesItsEntries(t *testing.T) {
	t.Parallel()
	for _, commit := range harness.Releases {
		if !HasWitnesses(commit) {
			continue
		}
		t.Run(commit, func(t *testing.T) {
			s := NewWitnessScenario(t, commit)
			full, witness := s.Node("n2"), s.Node("n3")
			full.UnpackFixture(Lagging(commit))
			witness.UnpackFixture(WithWitness(commit))
			witness.Start()
			full.Start().WaitReady()
			s.WaitDrained("lts")
			want := ReadFixture(t, WithWitness(commit)).Undelivered
			expect.Equal(t, "samples at lts", DigestOf(Arrived(t, s.Storage)), want)
		})
	}
}
