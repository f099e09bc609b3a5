package payload

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// A floor is a few seconds below the storage's edge, so the rest of a batch may be too old as well.
func TestLossEndsAtACutOnlyIfTheRestIsDelivered(t *testing.T) {
	for delivered, want := range map[uint64]int64{10: 4999, 1: 9000} {
		a := &Account{Period: fsm.Period{From: 1000, To: 9000}, firstNewest: 9000}
		a.count(0, 15, fsm.DroppedTooOld)
		a.recordCut(5000, 15)
		a.count(delivered, 10-delivered, fsm.DroppedTooOld)
		lost, _ := a.Lost()
		expect.Equal(t, fmt.Sprint("end of the loss with ", delivered, " delivered"), lost.To, want)
	}
}
