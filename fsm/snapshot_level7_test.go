package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

// stateOfLevel7 adds a path, a lease, a refilled period, a proof with findings behind it, and an unattended refill.
func stateOfLevel7(t *testing.T) *machine {
	m := stateOfLevel6(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level7, Time: 79})
	m.must(&fsm.VerifyRun{
		Destination: "lts", Result: fsm.VerifyComplete, Period: seconds(3000, 4000), Groups: 2, IsEverySeries: true, Time: 83,
	})
	m.must(&fsm.VerifyRun{
		Destination: "lts", Result: fsm.VerifyFindings, Period: seconds(4000, 6000), Findings: seconds(5200, 5400),
		Groups: 3, Time: 89,
	})
	m.must(&fsm.LeaseOp{Run: "holder", Groups: []fsm.GroupID{prod}, Time: 97})
	m.refill(seconds(5210, 5300))
	m.must(&fsm.GapAttempts{Gap: 1, Count: 2, Reason: "failed", MayResume: true, Time: 101})
	path := fsm.JoinPath(m.group().Current, "n2")
	m.must(&fsm.Switchover{Group: prod, FromEpoch: m.group().Epoch, To: path, Reason: fsm.ReasonPath, Time: 103})
	return m
}

// Release 1.6.0 has written these bytes. A cluster that is held at level 7 must still write them.
func TestGoldenSnapshotOfLevel7(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level7, stateOfLevel7(t))
}
