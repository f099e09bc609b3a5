package egress_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRefillDoesNotWaitForTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateSite(t, func(*write) answer { return ok })
		s.depose(s.stop)
		d := to("lts")
		d.QueueConfig.BatchSendDeadline = config.Duration(2 * time.Minute)
		s.lead(s.egress(d))
		s.live()
		time.Sleep(10 * time.Second)
		expect.Equal(t, "samples before the refill", s.storage.count(), len(s.series))
		s.late("lts", 5)
		time.Sleep(10 * time.Second)
		expect.Equal(t, "samples after the refill", s.storage.count(), 3*len(s.series))
		s.live()
		time.Sleep(time.Minute)
		expect.Equal(t, "samples before the next deadline", s.storage.count(), 3*len(s.series))
	})
}
