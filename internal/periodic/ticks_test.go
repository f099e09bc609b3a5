package periodic_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/test/expect"
)

func TestSlowPassLengthensThePauseByAFewSecondsAtMost(t *testing.T) {
	for pass, want := range map[time.Duration]time.Duration{
		time.Millisecond: 999 * time.Millisecond, 100 * time.Millisecond: 2 * time.Second, 8 * time.Second: 3 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			var ended time.Time
			for range periodic.PacedTicks(t.Context(), func() time.Duration { return time.Second }) {
				if !ended.IsZero() {
					break
				}
				time.Sleep(pass)
				ended = time.Now()
			}
			expect.Equal(t, "pause after a pass of "+pass.String(), time.Since(ended), want)
		})
	}
}
