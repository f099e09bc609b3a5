package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

// stateOfLevel5 adds gaps in every state, two late batches that wait, and the counts of a standby's samples.
func stateOfLevel5(t *testing.T) *machine {
	m := stateOfLevel4(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level5, Time: 41})
	m.must(&fsm.GapWatch{
		Group: prod, Interval: 10_000, HasUp: true, Time: 43,
		Final:       []fsm.GapRecord{gapOfProd(100, 400), gapOfProd(1000, 1300)},
		Provisional: []fsm.GapRecord{gapOfProd(2000, 2100), gapOfProd(3000, 0)},
	})
	m.must(gapOp(fsm.OpAdd, fsm.GapRecord{Destination: "lts", Period: seconds(500, 600), Cause: "skipped", Found: 47}))
	m.must(gapOp(fsm.OpAcknowledge, fsm.GapRecord{ID: 3}))
	m.must(gapOp(fsm.OpClose, fsm.GapRecord{Group: &prod, Period: seconds(1000, 1300), ClosedBy: fsm.ClosedByRefill}))
	ofStandby := m.late("")
	ofStandby.Closes = new(seconds(110, 200))
	m.must(ofStandby)
	m.must(m.late("lts"))
	samples := fsm.StandbySamples{
		Stored: 53, Covered: 59, Pending: 61, AlsoReceived: 7,
		Withheld: map[string]uint64{"too_late": 67}, Unexamined: map[string]uint64{"pinned": 71},
	}
	m.must(&fsm.StandbyCounts{Origin: "n1/5", Seq: 1, Groups: []fsm.GroupStandbyCounts{{Group: prod, Samples: samples}}})
	return m
}

// Release 1.4.0 has written these bytes. A cluster that is held at level 5 must still write them.
func TestGoldenSnapshotOfLevel5(t *testing.T) {
	checkGoldenSnapshot(t, fsm.Level5, stateOfLevel5(t))
}
