package ingest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/test/expect"
)

const slowInterval = 5 * time.Minute

// newSlowJob returns the part of a server that scrapes targets every five minutes. Their instances follow those of a usual job.
func (c *cluster) newSlowJob(name string, targets int) *scraper {
	s := c.newScraper(name, slowInterval, targets, 2)
	s.firstInstance = 100
	return s
}

// countSlow returns how many samples of `up` of slow jobs the log has from a source, and how many of them are 0.
func (c *cluster) countSlow(source string, targets int) (all, down int) {
	logged := c.loggedSamples()
	for i := range targets {
		for _, s := range logged[fmt.Sprint("up/t", 100+i)] {
			if s.batch.Source != source {
				continue
			}
			all++
			if s.value == 0 {
				down++
			}
		}
	}
	return all, down
}

func TestFailedScrapeOfASlowJobIsFilled(t *testing.T) {
	t.Parallel()
	for _, hasUsualJob := range []bool{true, false} {
		runFills(t, fmt.Sprint("beside a usual job: ", hasUsualJob), 1, func(c *cluster) {
			a, b := c.newSlowJob("a", 12), c.newSlowJob("b", 12)
			servers := []*scraper{a, b}
			if hasUsualJob {
				servers = append(servers, c.newScraper("a", 30*time.Second, 3, 1), c.newScraper("b", 30*time.Second, 3, 1))
			}
			c.scrape(3*slowInterval, servers...)
			if c.group("g").Current == "b" {
				a, b = b, a
			}
			for _, fails := range []bool{true, false} {
				for i := range a.targets {
					a.targets[i].fails = fails
				}
				c.scrape(slowInterval, servers...)
			}
			c.scrape(2*slowInterval, servers...)

			_, down := c.countSlow(a.name, 12)
			filled, _ := c.countSlow(b.name, 12)
			expect.Equal(c, "stored failures", down, 0)
			expect.Equal(c, "each failure is replaced", filled >= 12, true) // a hole may have room for two
			c.expectWhole(a, b)
			c.expectSwitchovers(0)
		})
	}
}

func TestFailureOfASlowJobDoesNotWaitLongForADeadStandby(t *testing.T) {
	t.Parallel()
	runFills(t, "", 1, func(c *cluster) {
		a, b := c.newScrapers()
		slowA, slowB := c.newSlowJob("a", 6), c.newSlowJob("b", 6)
		c.scrape(3*slowInterval, a, b, slowA, slowB)
		for i := range slowA.targets {
			slowA.targets[i].fails = true
		}
		c.scrape(slowInterval+4*time.Minute, a, slowA)
		for i := range slowA.targets {
			failures := c.loggedSamples()[fmt.Sprint("up/t", 100+i)][3:]
			expect.Equal(c, "minutes until the failure is stored", (failures[0].batch.Time-failures[0].time)/60_000 <= 3, true)
		}
	})
}

func TestSiteWithOnlySlowJobsIsQuiet(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, targets := range []int{1, 2, 5, 12, 40} {
		for _, isFill := range []bool{true, false} {
			runFills(t, fmt.Sprint(targets, " targets, fills ", isFill), 1, func(c *cluster) {
				a, b := c.newSlowJob("a", targets), c.newSlowJob("b", targets)
				var silent []string
				for i := range 8 * 30 {
					if i == 4*30 {
						c.elect(0)
					}
					c.scrape(10*time.Second, a, b)
					for _, s := range c.leading().Sources(groupG) {
						if s.State == tracker.StateSilent {
							silent = append(silent, fmt.Sprint(s.Name, " after ", i*10, " s"))
						}
					}
				}
				c.expectSwitchovers(0)
				expect.Equal(c, "silent sources", fmt.Sprint(silent[:min(len(silent), 5)]), "[]")
				expect.Equal(c, "fills", c.filled(), 0)
				gaps, _ := c.Gaps()
				expect.Equal(c, "gaps", len(gaps), 0)
			}, func(o *ingest.Options) { o.Policy.Fill = isFill })
		}
	}
}

func TestSiteWithOnlySlowJobsFailsOver(t *testing.T) {
	t.Parallel()
	runFills(t, "", 1, func(c *cluster) {
		a, b := c.newSlowJob("a", 5), c.newSlowJob("b", 5)
		c.scrape(3*slowInterval, a, b)
		if c.group("g").Current == "b" {
			a, b = b, a
		}
		a.stop()
		c.scrape(2*slowInterval, a, b)
		c.current("g", b.name)
		c.scrape(2*slowInterval, a, b)
		c.expectWhole(a, b)
	})
}

const splitTargets = 40

// backfillSplitScrapes lets the standby scrape a target of a slow job every second, with a shard that sends only every five seconds.
// The current source dies when the standby buffer has dropped the first of these scrapes. The result is the number of backfilled
// series of each target.
func (c *cluster) backfillSplitScrapes(diesAt int) map[string]int {
	a, b := c.newScrapers()
	slowA, slowB := c.newSlowJob("a", splitTargets), c.newSlowJob("b", splitTargets)
	for i := range splitTargets {
		slowA.targets[i].next = c.now().Add(time.Duration(i) * time.Second)
		slowB.targets[i].next = slowA.targets[i].next.Add(time.Minute)
	}
	servers := []*scraper{b, slowB, a, slowA}
	for second := range diesAt + 60 {
		if second == diesAt {
			servers = servers[:2]
		}
		slowB.shards[1].isStuck = second%5 != 0
		slowB.shards[0].due, slowB.shards[1].due = c.now(), c.now()
		c.scrape(time.Second, servers...)
	}
	c.current("g", "b")

	seriesByTarget := map[string]int{}
	for _, s := range c.stored() {
		if target := s.label("instance"); s.Batch.Flags&fsm.FlagBackfill != 0 && len(target) == len("t100") {
			seriesByTarget[target]++
		}
	}
	return seriesByTarget
}

func TestBackfillTakesNoHalfScrapeOfASlowJob(t *testing.T) {
	t.Parallel()
	for _, diesAt := range []int{1085, 1090} {
		runFills(t, fmt.Sprint("after ", diesAt, " s"), 1, func(c *cluster) {
			seriesByTarget := c.backfillSplitScrapes(diesAt)
			if backfilled := len(seriesByTarget); backfilled == 0 || backfilled == splitTargets {
				c.Errorf("the backfill has %d of %d scrapes, expected the later ones", backfilled, splitTargets)
			}
			for target, series := range seriesByTarget {
				expect.Equal(c, "backfilled series of "+target, series, 4)
			}
		})
	}
}

// Only a table that holds all missing samples shows that the log has no need for the oldest buffered scrapes.
func TestBackfillWithoutAWholeTableTakesTheOldestScrapesOfASlowJob(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*ingest.Options){
		"without fills":     func(o *ingest.Options) { o.Policy.Fill = false },
		"with a full table": func(o *ingest.Options) { o.FillBytes = 1 },
	} {
		runFills(t, name, 1, func(c *cluster) {
			expect.Equal(c, "backfilled series of the oldest whole scrape", c.backfillSplitScrapes(1085)["t107"], 4)
		}, change)
	}
}
