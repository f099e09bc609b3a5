package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func withGapAtLevel7(t *testing.T) *machine {
	m := withLateBatches(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level7})
	m.must(gapOp(fsm.OpAdd, gapOfProd(100, 400)))
	return m
}

func (m *machine) refill(p fsm.Period) {
	late := m.late("lts")
	late.Source = ""
	late.Counts.MinTime, late.Counts.MaxTime = p.From, p.To
	m.must(late)
}

func (m *machine) closeByStandby(p fsm.Period) error {
	late := m.late("")
	late.Closes = &p
	err, _ := m.apply(late).(error)
	return err
}

func TestLeaseIsOnAllGroupsOrOnNone(t *testing.T) {
	m, lab := withGapAtLevel7(t), fsm.GroupID{Name: "lab"}
	m.must(&fsm.LeaseOp{Run: "first", Groups: []fsm.GroupID{prod}})
	second := &fsm.LeaseOp{Run: "second", Groups: []fsm.GroupID{lab, prod}}
	m.refuses(fsm.ErrInUse, "another refill", second)
	m.must(&fsm.LeaseOp{Run: "first"})
	m.must(second)
	m.must(second)
	expect.Equal(t, "the holder after a restart", restored(t, snapshotBytes(t, m.FSM)).Leases()[prod], "second")
}

func TestStandbyWaitsForALease(t *testing.T) {
	m := withGapAtLevel7(t)
	m.must(&fsm.LeaseOp{Run: "run", Groups: []fsm.GroupID{prod}})
	expect.Error(t, m.closeByStandby(seconds(110, 200)), fsm.ErrInUse, "by a refill")
	m.must(&fsm.LeaseOp{Run: "run"})
	expect.NoError(t, m.closeByStandby(seconds(110, 200)))
}

func TestStandbyAddsNothingToWhatARefillHasSent(t *testing.T) {
	m := withGapAtLevel7(t)
	m.refill(seconds(120, 150))
	m.refill(seconds(1020, 1050))
	m.FSM = restored(t, snapshotBytes(t, m.FSM))
	m.must(gapOp(fsm.OpAdd, gapOfProd(600, 800)))
	m.must(gapOp(fsm.OpAdd, gapOfProd(1000, 1300)))
	expect.Error(t, m.closeByStandby(seconds(110, 200)), fsm.ErrUnknown, "gap")
	expect.Error(t, m.closeByStandby(seconds(1010, 1200)), fsm.ErrUnknown, "gap")
	expect.NoError(t, m.closeByStandby(seconds(610, 700)))
}
