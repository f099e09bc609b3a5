package decode_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/test/expect"
)

// The work for earlier items takes longer, and the result of item 6 is refused.
func TestInOrderUsesResultsInOrderAndLeavesNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slots [4]int
		var working, most atomic.Int32
		var used []int
		begun, refused := 0, errors.New("refused")
		next := func(slot int) bool {
			slots[slot] = begun
			begun++
			return begun <= 20
		}
		work := func(slot int) {
			now := working.Add(1)
			time.Sleep(time.Duration(20-slots[slot]) * time.Second)
			most.Store(max(most.Load(), now))
			working.Add(-1)
		}
		use := func(slot int) error {
			if used = append(used, slots[slot]); slots[slot] == 6 {
				return refused
			}
			return nil
		}
		expect.Error(t, decode.InOrder(len(slots), next, work, use), refused, "")
		expect.Equal(t, "results", fmt.Sprint(used), "[0 1 2 3 4 5 6]")
		expect.Equal(t, "work at once", most.Load(), 4)
		expect.Equal(t, "work that still runs", working.Load(), 0)
	})
}
