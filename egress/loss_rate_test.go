package egress_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestLargeLossAsOutOfOrderIsReported(t *testing.T) {
	for name, tt := range map[string]struct {
		refused     int           // of about 1,200 samples a minute
		age         time.Duration // of these
		hasElection bool
		want        uint64
	}{
		"two percent":                   {refused: 24, age: 7 * time.Second, want: 24},
		"half a percent":                {refused: 6, age: 7 * time.Second},
		"a new leader may repeat them":  {refused: 100, age: 7 * time.Second, hasElection: true},
		"a server sends a period again": {refused: 100, age: time.Minute},
	} {
		run(t, name, func(t *testing.T) {
			c, _ := newRig(t, likePrometheus)
			e := c.egress(withDefaults())
			stop := c.lead(e)
			for range 40 { // neither earlier minutes nor a larger group may dilute the loss
				c.group = "large"
				c.batch("", time.Now().UnixMilli(), names("other", 300)...)
				c.group = "small"
				c.batch("", time.Now().UnixMilli(), names("m", 100)...)
				time.Sleep(5 * time.Second)
			}
			if tt.hasElection {
				c.depose(stop)
			}
			c.batch("", time.Now().Add(-tt.age).UnixMilli(), names("m", tt.refused)...)
			if tt.hasElection {
				c.lead(e)
			}
			expect.Equal(t, "dropped", c.drained(t, "lts").Dropped["out_of_order"], uint64(tt.refused))
			loss := statusOf(e, "lts").OutOfOrder
			expect.Equal(t, "samples that are reported", loss.Lost, tt.want)
			expect.Equal(t, "the group is named", loss.Group.Name == "small", tt.want > 0)
		})
	}
}
