package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// withLateBatches returns a machine at Level5 with a second destination, "other".
func withLateBatches(t *testing.T) *machine {
	m := retaining(t, 0, 1<<20)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level5})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "other"})
	return m
}

// late returns a late batch with ten samples of the standby "b".
func (m *machine) late(destination string) *fsm.LateBatch {
	return &fsm.LateBatch{Destination: destination, Batch: *m.batch(from("b"))}
}

func (m *machine) moveLate(to uint64, dropped string) *fsm.CursorMove {
	lane := m.destination().Tenants[fsm.LateLane]
	move := allDelivered(fsm.Destination{Name: "lts", Cursor: lane.Cursor, Backlog: lane.Backlog}, to)
	move.Lane = fsm.LateLane
	if dropped != "" {
		move.Delivered = 0
		move.Dropped = map[string]uint64{dropped: move.Samples}
	}
	return move
}

func TestLateBatchWaitsInItsLaneAndMovesNoTime(t *testing.T) {
	m := withLateBatches(t)
	m.must(m.late("lts"))
	first := m.index
	m.must(m.late(""))
	other, _ := m.Destination("other")
	expect.Equal(t, "lane", m.destination().Tenants[fsm.LateLane], fsm.TenantCursor{first - 1, fsm.Backlog{2, 20, 20}})
	expect.Equal(t, "lane of the other one", other.Tenants[fsm.LateLane], fsm.TenantCursor{first, fsm.Backlog{1, 10, 10}})
	g := m.group()
	expect.Equal(t, "accepted", g.Samples.Accepted, 20)
	expect.Equal(t, "newest times", g.NewestAccepted+g.NewestFilled+g.FindSource("b").Newest, 0)
	expect.Equal(t, "use of the log", m.LogUsage()[prod], 20)
	expect.Equal(t, "restored state", hashOf(restored(t, snapshotBytes(t, m.FSM))), hashOf(m.FSM))

	m.must(&fsm.CursorMove{Destination: "lts", From: m.destination().Cursor, To: m.index})
	expect.Equal(t, "backlog behind the common cursor", m.destination().Backlog.Samples, 20)
	m.must(m.moveLate(m.index, ""))
	expect.Equal(t, "delivered", m.destination().Delivered, 20)
	expect.Equal(t, "lanes", len(m.destination().Tenants), 0)
}

func TestLateBatchThatIsNotAccepted(t *testing.T) {
	expectDeclined := func(m *machine, late *fsm.LateBatch, want error, words string) {
		t.Helper()
		err, _ := m.apply(late).(error)
		expect.Error(t, err, want, words)
		expect.Equal(t, "not accepted", m.NotAccepted(m.index), true)
		expect.Equal(t, "backlog", m.destination().Backlog, fsm.Backlog{})
	}
	old := retaining(t, 0, 1<<20)
	expectDeclined(old, old.late(""), fsm.ErrFeatureLevel, "feature level 5")
	m := withLateBatches(t)
	expectDeclined(m, m.late("none"), fsm.ErrUnknown, "lts, other")
	late := m.late("")
	late.Group.Name = "none"
	expectDeclined(m, late, fsm.ErrUnknown, "prod")

	late.Group = prod
	m.must(late)
	m.must(late)
	expect.Equal(t, "the copy is not accepted", m.NotAccepted(m.index), true)
	expect.Equal(t, "duplicate", m.group().Samples.Duplicate, 10)
	expect.Equal(t, "backlog", m.destination().Backlog.Samples, 10)
}

func TestRefusedLateBatchIsHeld(t *testing.T) {
	for reason, held := range map[string]uint64{fsm.DroppedTooOld: 10, "refused": 10, "relabel": 0, "skipped": 0} {
		m := withLateBatches(t)
		m.must(m.late("lts"))
		m.must(m.moveLate(m.index, reason))
		expect.Equal(t, "held of those that are dropped as "+reason, m.held().Samples, held)
	}
}

func TestLateBatchStaysInItsLaneWhenTheCursorJumps(t *testing.T) {
	m := withLateBatches(t)
	m.send()
	m.must(m.late("lts"))
	m.must(&fsm.Overtake{Destination: "lts", From: m.destination().Cursor})
	d := m.destination()
	expect.Equal(t, "overtaken", d.Overtaken()[0].Backlog.Samples, 10)
	expect.Equal(t, "late", d.Tenants[fsm.LateLane].Backlog.Samples, 10)
}
