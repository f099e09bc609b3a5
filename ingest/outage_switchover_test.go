package ingest_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
)

// A target is down for one scrape of each server. a dies after the shard with one of its stale markers.
func TestOutageIsStoredIfTheFormerSourceSentOnlyAMarker(t *testing.T) {
	for _, order := range [][]string{{"other_total", "work_total", "up"}, {"up", "other_total", "work_total"}} {
		for _, newLeaderIn := range []int{-1, 0} {
			runFills(t, fmt.Sprint(order[0], " first, new leader in round ", newLeaderIn), 3, func(c *cluster) {
				sendGood := func(source string) {
					c.leading().post(bodyV1(c, scrapeOf(c.now(), "t", "other_total", "up", "work_total")...), by("g", source))
				}
				sendFailed := func(source string, metrics ...string) {
					for i, s := range scrapeOf(c.now(), "t", metrics...) {
						if s.Samples[0].Value = 0; metrics[i] != "up" {
							s.Samples[0].Value = math.Float64frombits(value.StaleNaN)
						}
						c.leading().post(bodyV1(c, s), by("g", source))
					}
				}
				for round := range 12 {
					sendGood("a")
					pass(12 * time.Second)
					if round < 11 {
						sendGood("b")
					} else {
						sendFailed("b", order...)
					}
					pass(3 * time.Second)
				}
				sendFailed("a", "work_total")
				for round := range 12 {
					if round == newLeaderIn {
						c.crash(1)
					}
					pass(12 * time.Second)
					sendGood("b")
					pass(3 * time.Second)
				}
				c.current("g", "b")
				for _, metric := range []string{"up", "other_total", "work_total"} {
					failures := 0
					for _, s := range c.loggedSamples()[metric+"/t"] {
						if isBad(metric, s.value) {
							failures++
						}
					}
					if failures != 1 {
						c.Errorf("%s shows the outage %d times, want once", metric, failures)
					}
				}
			})
		}
	}
}
