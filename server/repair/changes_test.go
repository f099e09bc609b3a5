package repair_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/repair"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRepairKeepsAMoveBetweenTheSameBatches(t *testing.T) {
	n := newNodeWithEveryKind(t)
	rest := fsm.Configured{Name: "lts", URL: "http://lts", Entry: fsm.Entry{Rules: "without shop"}}
	n.apply(&fsm.Configure{Destinations: []fsm.Configured{{Name: "shop", Entry: fsm.Entry{Rules: "shop"}}, rest}})
	for range 3 {
		n.send(prod, "b", 2)
	}
	n.store(0)
	n.damage(n.last() - 1)
	expect.Value(repair.Run(t.Context(), n.options()))

	repaired := n.reopen()
	changes := repaired.state.Changes()
	expect.Equal(t, "changes", len(changes), 2)
	expect.Equal(t, "index of the second", changes[1].Index, changes[0].Index)
	later := 0
	for _, entry := range repaired.entries {
		if _, err := fsm.DecodeBatch(entry.Data); err == nil && entry.Index > changes[0].Index {
			later++
		}
	}
	expect.Equal(t, "readable batches after the move", later, 2)
	d, _ := repaired.state.Destination("lts")
	expect.Equal(t, "entry", d.Entry, rest.Entry)
}
