package ingest_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWarmFollowerGoesOnWithTheFills(t *testing.T) {
	t.Parallel()
	runFills(t, "", 3, func(c *cluster) {
		for _, n := range c.nodes {
			go func() { expect.NoError(c, n.Follow(c.Context())) }()
		}
		a, b := c.newScrapers()
		for _, next := range []int{1, 0} {
			c.scrape(2*time.Minute, a, b)
			a.targets[0].fails = true
			c.scrape(20*time.Second, a, b)
			expect.Equal(c, "the leader is warm", c.leading().IsWarm(), false)
			expect.Equal(c, "the follower is warm", c.nodes[next].IsWarm(), true)
			c.elect(next)
			c.scrape(20*time.Second, a, b)
			a.targets[0].fails = false
		}
		c.scrape(2*time.Minute, a, b)
		expect.Equal(c, "warm tables that were taken over", c.logged("reusing the series table"), 2)
		c.expectWhole(a, b)
	}, func(o *ingest.Options) { o.WarmSeries = 1 })
}
