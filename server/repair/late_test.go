package repair_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/repair"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLateBatchesThatWaitedStillWait(t *testing.T) {
	// The damage is before the late batches, or behind them.
	for _, lostFromEnd := range []uint64{0, 2, 8} {
		n := newNodeWithEveryKind(t)
		late := fsm.Batch{Group: prod, RequestID: fsm.RequestID{7}, Part: 1, Parts: 1, Protocol: wire.V1, Counts: wire.Counts{Floats: 5}}
		n.send(prod, "b", 2)
		n.apply(&fsm.LateBatch{Batch: late})
		n.send(prod, "b", 2)
		n.store(0)
		n.damage(n.last() - lostFromEnd)
		expect.Value(repair.Run(t.Context(), n.options()))
		repaired := n.reopen()
		for _, name := range []string{"lts", "remote"} {
			d, _ := repaired.state.Destination(name)
			expect.Equal(t, fmt.Sprint("late samples for ", name, ", damage at ", lostFromEnd), d.Tenants[fsm.LateLane].Backlog.Samples, 5)
		}
	}
}

func TestLateBatchOfAStandbyStillWaits(t *testing.T) {
	n := newNodeWithEveryKind(t)
	n.apply(&fsm.LeaseOp{Run: "r"})
	gap := fsm.Period{From: 1_000_000, To: 2_000_000}
	n.apply(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{{Group: &prod, Period: gap, Cause: fsm.CauseAway}}})
	late := fsm.Batch{Group: prod, Source: "a", Part: 1, Parts: 1, Protocol: wire.V1, Counts: wire.Counts{Floats: 5}}
	n.apply(&fsm.LateBatch{Batch: late, Closes: &gap})
	n.send(prod, "b", 2)
	n.send(prod, "b", 2)
	n.store(0)
	n.damage(n.last() - 1)
	_, err := repair.Run(t.Context(), n.options())
	expect.NoError(t, err)
	d, _ := n.reopen().state.Destination("lts")
	expect.Equal(t, "late samples", d.Tenants[fsm.LateLane].Backlog.Samples, 5)
}
