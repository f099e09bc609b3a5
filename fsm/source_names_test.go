package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

func TestErrorDoesNotOfferTheSourceWithoutAName(t *testing.T) {
	m := ready(t)
	m.send(withoutSource, func(b *fsm.Batch) { b.Source = "" })
	if g := m.group(); g.FindSource("") == nil {
		t.Fatalf("the group has no source without a name: %+v", g.Sources)
	}
	m.refuses(fsm.ErrUnknown, "want one of: a", &fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "x"})
}
