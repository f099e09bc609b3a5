package periodic_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/test/expect"
)

func TestBusyTicksFollowChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, change := time.Now(), make(chan struct{}, 1)
		for _, ms := range []time.Duration{2500, 2510} {
			time.AfterFunc(ms*time.Millisecond, func() { change <- struct{}{} })
		}
		var got [5]int64
		n := 0
		for now := range periodic.BusyTicks(t.Context(), 100*time.Millisecond, func() <-chan struct{} { return change }) {
			got[n] = now.Sub(began).Milliseconds()
			if n++; n == len(got) {
				break
			}
		}
		expect.Equal(t, "ticks in ms", got, [5]int64{1000, 2000, 2500, 2600, 3000})
	})
}
