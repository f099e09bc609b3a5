package ingest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestFormerSourcesFailureWaitsForTheNextScrapeOfASlowJob(t *testing.T) {
	for _, interval := range []time.Duration{3 * time.Minute, 5 * time.Minute} {
		runFills(t, fmt.Sprint(interval), 1, func(c *cluster) {
			c.commit(&fsm.ClusterOp{FeatureLevel: fsm.FeatureLevel})
			a, b := c.newScrapers()
			slowA, slowB := c.newScraper("a", interval, 12, 2), c.newScraper("b", interval, 12, 3)
			slowA.firstInstance, slowB.firstInstance = 100, 100
			c.scrape(3*interval, a, b, slowA, slowB)
			setFailing(true, slowA)
			c.scrape(interval*4/5, a, b, slowA, slowB)
			c.operate(fsm.OpPromote, "b")
			c.scrape(2*interval, a, b, slowA, slowB)
			failures := 0
			for key, list := range c.loggedSamples() {
				for _, sample := range list {
					if isBad("m", sample.value) || strings.HasPrefix(key, "up") && sample.value == 0 {
						failures++
					}
				}
			}
			expect.Equal(t, "stored failures and stale markers", failures, 0)
		})
	}
}
