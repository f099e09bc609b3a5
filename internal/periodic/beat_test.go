package periodic_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/test/expect"
)

func TestIntervalsShareBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expect.Equal(t, "on a beat", periodic.Until(time.Second), time.Second)
		time.Sleep(800 * time.Millisecond)
		expect.Equal(t, "before a beat", periodic.Until(time.Second), 200*time.Millisecond)
		expect.Equal(t, "a shorter interval", periodic.Until(250*time.Millisecond), 200*time.Millisecond)
	})
}
