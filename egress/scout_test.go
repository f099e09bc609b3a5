package egress_test

import (
	"fmt"
	"testing"
	"time"
)

// A scout that is not followed by a repeat shows nothing, and its request then takes a round trip for each scrape.
func TestScoutCountsAlthoughOtherRequestsEndWhileItTravels(t *testing.T) {
	for _, latency := range []time.Duration{2710 * time.Millisecond, 2830 * time.Millisecond, 2970 * time.Millisecond} {
		run(t, fmt.Sprint(latency), func(t *testing.T) {
			c, s := newRig(t, nil)
			s.latency = latency
			defer time.Sleep(latency)
			e := c.egress(withDefaults())
			c.lead(e)
			for i := range 60 {
				c.group = "frequent"
				c.batch("", time.Now().UnixMilli(), names("m", 20)...)
				c.group = fmt.Sprint(i)
				c.batch("", time.Now().UnixMilli(), "other_"+c.group)
				time.Sleep(1010 * time.Millisecond)
				if behind := statusOf(e, "lts").Oldest; behind > 30*time.Second {
					t.Fatalf("%v behind after %d scrapes", behind, i)
				}
			}
			c.drained(t, "lts")
			s.check(t, 60*21)
		})
	}
}
