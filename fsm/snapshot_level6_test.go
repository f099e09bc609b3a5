package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

// stateOfLevel6 adds a gap that a late batch has not narrowed, and of which the leader has closed a part.
func stateOfLevel6(t *testing.T) *machine {
	m := stateOfLevel5(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level6, Time: 73})
	m.must(gapOp(fsm.OpAdd, gapOfProd(5000, 5400)))
	ofStandby := m.late("")
	ofStandby.Closes = new(seconds(5010, 5390))
	m.must(ofStandby)
	m.must(gapOp(fsm.OpClose, fsm.GapRecord{Group: &prod, Period: seconds(5010, 5200), ClosedBy: fsm.ClosedByLate}))
	return m
}

// Release 1.5.0 has written these bytes. A cluster that is held at level 6 must still write them.
func TestGoldenSnapshotOfLevel6(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level6, stateOfLevel6(t))
}
