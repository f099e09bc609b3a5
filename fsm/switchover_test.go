package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOpenSwitchover(t *testing.T) {
	m := ready(t)
	expect.Equal(t, "switchover that needs cutoffs, after the first election", m.group().OpenSwitchover, nil)
	for range 3 {
		m.send(at(1000))
	}
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence, Time: 2000, CutoffsFrom: 4})
	expect.Equal(t, "switchover", *m.group().OpenSwitchover, fsm.OpenSwitchover{Epoch: 2, From: 4, Index: 6, Boundary: 1000})
	// The next switchover follows while the first one is open: its cutoffs begin at the same index.
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 2, To: "c", Reason: fsm.ReasonSilence, Time: 3000, CutoffsFrom: 5})
	expect.Equal(t, "next switchover", *m.group().OpenSwitchover, fsm.OpenSwitchover{Epoch: 3, From: 4, Index: 7, Boundary: 1000})
	expect.Equal(t, "floor after a snapshot", restored(t, snapshotBytes(t, m.FSM)).Floor(), m.Floor())
	m.refuses(fsm.ErrEpoch, "there are none", &fsm.SwitchoverEnd{Group: prod, Epoch: 2}) // an earlier one
	m.must(&fsm.SwitchoverEnd{Group: prod, Epoch: 3})
	expect.Equal(t, "switchover, after its end", m.group().OpenSwitchover, nil)
	m.refuses(fsm.ErrEpoch, "there are none", &fsm.SwitchoverEnd{Group: prod, Epoch: 3})
}

// The floor stays at the first entry for the cutoffs of an open switchover, however far cursors and clock go on.
func TestOpenSwitchoverHoldsFloor(t *testing.T) {
	m := ready(t)
	m.send(at(1000))
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence, Time: 2000, CutoffsFrom: m.MarginStart()})
	for i := range 10 {
		m.send(at(int64(1+i)*100_000), epoch(2), from("b"))
	}
	m.must(allDelivered(m.destination(), m.index))
	expect.Equal(t, "floor, which the open switchover holds", m.Floor(), 3)
	m.must(&fsm.SwitchoverEnd{Group: prod, Epoch: 2})
	if got := m.Floor(); got <= 4 {
		t.Fatalf("floor %d after the switchover has ended", got)
	}
}
