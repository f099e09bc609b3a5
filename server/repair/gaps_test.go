package repair_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/repair"
	"github.com/highlander-io/highlander/test/expect"
)

// A destination inherits no gap from before it was added, so a repair must not make it seem new.
func TestRepairKeepsWhenADestinationWasAdded(t *testing.T) {
	n := newNodeWithEveryKind(t)
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "new", Time: 5000})
	n.send(prod, "b", 2)
	n.send(prod, "b", 2)
	n.store(0)
	n.damage(n.last() - 1)
	expect.Value(repair.Run(t.Context(), n.options()))
	repaired := n.reopen()
	for name, want := range map[string]int64{"lts": 0, "new": 5000} {
		d, _ := repaired.state.Destination(name)
		expect.Equal(t, name, d.Added, want)
	}
}
