package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

// stateOfLevel8 adds a proof with an open and an acknowledged finding.
func stateOfLevel8(t *testing.T) *machine {
	m := stateOfLevel7(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level8, Time: 107})
	proof := m.Proof("lts")
	proof.Revision = 1
	proof.Failure = "server a: timeout"
	proof.SettledTo = 5_900_000
	proof.AwaitedTo = 6_100_000
	proof.Delay = 109
	proof.Groups = []uint64{113, 127}
	proof.Compared = []fsm.ProofSpan{{Period: seconds(3000, 6000), Groups: 2, IsEverySeries: true}}
	proof.Unmended = []fsm.ProofFinding{
		{Period: seconds(4100, 4200), Group: 113, IsAcknowledged: true},
		{Period: seconds(5200, 5400), Group: 127, FoundBy: fsm.ProofSelection{
			Match: []string{`{job="node"}`}, Ignore: []string{"up"}, LacksServers: true,
		}},
	}
	m.must(&proof)
	return m
}

// Release 1.7.0 has written these bytes. A cluster that is held at level 8 must still write them.
func TestGoldenSnapshotOfLevel8(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level8, stateOfLevel8(t))
}
