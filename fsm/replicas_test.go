package fsm_test

import (
	"errors"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRecordOfReplicasNeedsLevel9AndSurvivesASnapshot(t *testing.T) {
	m := stateOfLevel8(t)
	seen := &fsm.ReplicasSeen{Group: prod, Time: 131}
	err, _ := m.apply(seen).(error)
	expect.Equal(t, "is refused at level 8", errors.Is(err, fsm.ErrFeatureLevel), true)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level9, Time: 137})
	expect.Equal(t, "before the command", m.HasHadReplicas(prod), false)
	m.must(seen)
	after := restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "after a restore", after.HasHadReplicas(prod), true)
	expect.Equal(t, "another group", after.HasHadReplicas(fsm.GroupID{Name: "other"}), false)
}
