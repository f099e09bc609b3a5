package ingest_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// a dies after its path in use has sent a part of a scrape. Its spare path has sent more.
func TestSparePathCompletesTheLastScrapeAtAFailover(t *testing.T) {
	t.Parallel()
	metrics := []string{"up", "work_total", "fast_bucket", "slow_bucket"}
	// The figures say how many of these metrics the last scrape has.
	for name, story := range map[string]struct{ inUse, spare, stored int }{
		"the other bucket":   {inUse: 3, spare: 4, stored: 4},
		"both buckets":       {inUse: 1, spare: 4, stored: 4},
		"one of two buckets": {inUse: 1, spare: 3, stored: 2},
	} {
		runSenders(t, name, func(s senders) {
			var last time.Time
			for round := range 40 {
				scrape := scrapeOf(s.now(), "t", metrics...)
				switch {
				case round < 30:
					s.send(byPath(a1), scrape...)
					s.send(byPath(a2), scrape...)
				case round == 30:
					last = s.now()
					s.send(byPath(a1), scrape[:story.inUse]...)
					s.send(byPath(a2), scrape[:story.spare]...)
				}
				pass(2 * time.Second)
				s.send(named("b"), scrapeOf(s.now(), "t", metrics...)...)
				pass(3 * time.Second)
			}
			s.expectSwitchovers(1)
			expect.Equal(s, "reason", s.lastSwitchover().Reason, fsm.ReasonSilence)
			for _, metric := range metrics[:story.stored] {
				expect.Equal(s, "copies of "+metric, s.copiesOf(metric+"/t", last)[0], 1)
			}
			for _, metric := range metrics[story.stored:] {
				expect.Equal(s, "copies of "+metric, s.copiesOf(metric+"/t", last)[0], 0)
			}
			s.expectScrapesInOrder("slow_bucket/t", len(s.loggedSamples()["fast_bucket/t"]))
		})
	}
}
