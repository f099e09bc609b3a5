package upgrade

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

// HasWitnesses reports whether a release can run a witness.
func HasWitnesses(commit string) bool { return harness.IsSince(commit, harness.Release1120) }

// WithWitness returns the name of the witness's fixture that a release has written by FillWithWitness.
func WithWitness(commit string) string { return commit + ".witness" }

// Lagging returns the name of the fixture of the full node that lacks the newest entries of that witness.
func Lagging(commit string) string { return commit + ".lagging" }

// NewWitnessScenario prepares the full nodes n1 and n2, and the witness n3. A data directory records the addresses of
// the members, so each release has fixed ones on loopback.
func NewWitnessScenario(t testing.TB, commit string) *Scenario {
	s := NewScenario(t, 3)
	for i, n := range s.Nodes {
		n.ClusterAddr = fmt.Sprintf("127.0.%d.%d:9202", slices.Index(harness.Releases, commit), i+1)
		n.Set("cluster", "bind_address", n.ClusterAddr)
	}
	harness.ClusterOf(t, s.Nodes...)
	s.Node("n3").Set("node", "witness", true)
	s.Node("n3").Set("storage", "min_free_bytes", "64MiB")
	return s
}

// FillWithWitness starts the nodes, and gives them a backlog for lts, which is down. It stops n2 halfway and n1 at the
// end, so that n2 can get the second half only from the witness.
func (s *Scenario) FillWithWitness() Fixture {
	n1, n2 := s.Node("n1"), s.Node("n2")
	s.Storage.Down()
	s.Start().WaitVoters(3)
	s.MakeLeader(n1)
	source := s.Source("a", n1)
	source.Burst(10)
	s.WaitSameLog()
	n2.Stop()
	source.Burst(10)
	fixture := Fixture{Destinations: s.Destinations(), Undelivered: DigestOf(s.Undelivered())}
	n1.Kill()
	return fixture
}
