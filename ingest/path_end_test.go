package ingest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func runSingleServer(t *testing.T, name string, test func(c *cluster)) {
	t.Helper()
	runFills(t, name, 3, func(c *cluster) {
		c.sendVia(3*time.Minute, a1, a2)
		test(c)
	})
}

func (c *cluster) expectScrapesInOrder(key string, want int) {
	c.Helper()
	logged := c.loggedSamples()[key]
	expect.Equal(c, "samples of "+key, len(logged), want)
	for i := 1; i < len(logged); i++ {
		expect.Equal(c, "is in order", logged[i].time > logged[i-1].time, true)
	}
}

func TestServerStopsJustAfterTheNodeInUse(t *testing.T) {
	t.Parallel()
	for _, away := range []time.Duration{2 * time.Second, 20 * time.Second, 3 * time.Minute} {
		for _, wasLeader := range []bool{false, true} {
			runSingleServer(t, fmt.Sprint(away, wasLeader), func(c *cluster) {
				c.sendVia(5*time.Second, a2)
				if wasLeader {
					c.crash(1)
				}
				pass(away)
				if away > time.Minute {
					c.expectScrapesInOrder("up/t", 37)
				}
				c.sendVia(time.Minute, a1, a2)
				c.expectScrapesInOrder("up/t", 49)
			})
		}
	}
	runSingleServer(t, "in the middle of a scrape", func(c *cluster) {
		scrape := scrapeOf(c.now(), "other", "work_total", "up")
		c.expect(204, bodyV1(c, scrape[0]), via(a1))
		c.expect(202, bodyV1(c, scrape...), via(a2))
		pass(time.Minute)
		c.expectScrapesInOrder("work_total/other", 1)
		c.expectScrapesInOrder("up/other", 1)
	})
	runSingleServer(t, "with nothing left over", func(c *cluster) {
		pass(time.Minute)
		c.sendVia(time.Minute, a2, a1)
		c.expectSwitchovers(0)
	})
}

func TestServerRestartsWhileThePathInUseIsBehind(t *testing.T) {
	t.Parallel()
	runSingleServer(t, "", func(c *cluster) {
		var queue [][]byte
		for i := range 18 { // the path in use sends at half the speed
			queue = append(queue, c.collected("t", "1", true))
			c.expect(202, queue[i], via(a2))
			if i%2 == 1 {
				c.expect(204, queue[i/2], via(a1))
			}
			pass(5 * time.Second)
		}
		c.sendVia(time.Minute, a1, a2)
		c.expectScrapesInOrder("up/t", 36+18+12)
	})
}

// The shard with an exporter's older timestamp happens to be sent first on the spare path, and last on the one in use.
func TestShardThatIsStillOnItsWayIsNoSkip(t *testing.T) {
	t.Parallel()
	runSingleServer(t, "", func(c *cluster) {
		pass(9 * time.Second)
		stamped := bodyV1(c, scrapeOf(c.now().Add(-8*time.Second), "t", "cpu_total")...)
		scrape := c.collected("t", "1", true)
		c.expect(202, stamped, via(a2))
		c.expect(204, scrape, via(a1))
		pass(time.Second)
		c.expect(204, stamped, via(a1))
		c.expect(202, scrape, via(a2))
		c.sendVia(time.Minute, a1, a2)
		c.expectSwitchovers(0)
	})
}

func TestRuleResultsOfASparePathSurviveARestart(t *testing.T) {
	t.Parallel()
	runSingleServer(t, "", func(c *cluster) {
		c.expect(202, bodyV1(c, scrapeOf(c.now(), "t", "job:work:sum")...), via(a2))
		pass(6 * time.Second)
		c.sendVia(time.Minute, a1, a2)
		c.expectScrapesInOrder("job:work:sum/t", 1)
	})
}

func TestImportThroughTwoPathsIsStoredOnce(t *testing.T) {
	t.Parallel()
	for name, goesOn := range map[string][]string{"a path dies": {a1, a2, b2}, "the other path takes over": {b2}} {
		runPaths(t, name, func(c *cluster) {
			var all []prompb.TimeSeries
			for minutes := range 60 {
				all = append(all, series(c.now().Add(time.Duration(minutes-70)*time.Minute), "__name__", "imported"))
			}
			for path, size := range map[string]int{b1: 20, b2: 7} {
				for part := range slices.Chunk(all, size) {
					c.expect(202, bodyV1(c, part...), via(path))
				}
			}
			c.sendVia(2*time.Minute, goesOn...)
			_, late := c.lateSamples()
			expect.Equal(c, "imported samples", late+len(c.loggedSamples()["imported/"]), 60)
		})
	}
}

// The other sender of the group takes over, and has nothing that could stand in.
func TestSparePathOfAnUnrelatedServerSuppliesItsEnd(t *testing.T) {
	t.Parallel()
	runSingleServer(t, "", func(c *cluster) {
		for i := range 60 {
			c.leading().post(c.collected("other", "1", true), by("g", "site"))
			switch {
			case i < 24:
				c.sendVia(5*time.Second, a1, a2)
			case i == 24:
				c.sendVia(5*time.Second, a2)
			default:
				pass(5 * time.Second)
			}
		}
		c.expectScrapesInOrder("up/t", 36+25)
	})
}

// The path in use sends `up` = 0 in a request of its own. It waits for the standby, so the log has nothing that new.
func TestPostponedSampleIsNoSkip(t *testing.T) {
	t.Parallel()
	runFills(t, "", 1, func(c *cluster) {
		sendUp := func(instance string, up float64, paths ...string) {
			s := series(c.now(), "__name__", "up", "instance", instance, "job", "app")
			s.Samples[0].Value = up
			for _, path := range paths {
				c.leading().post(bodyV1(c, s), via(path))
			}
		}
		for _, up := range append(slices.Repeat([]float64{1}, 12), 0, 0, 0) {
			sendUp("t", 1, a1, a2)
			pass(time.Second)
			sendUp("t", 1, b1, b2)
			sendUp("failing", 1, b1, b2)
			pass(2 * time.Second)
			sendUp("failing", up, a1, a2)
			pass(7 * time.Second)
		}
		c.expectSwitchovers(0)
	})
}

// The server crashes after each of its paths has sent another part of a scrape. It is back before the group counts as
// silent.
func TestChangeOfPathAfterARestartChoosesThePathWithMostOfTheLastScrape(t *testing.T) {
	t.Parallel()
	a3 := fsm.JoinPath("a", "n3")
	for _, spares := range [][]string{{a2, a3}, {a3, a2}} {
		run := func(name string, hasPartInUse bool, resuming ...string) {
			runFills(t, name+", and the rest is on "+fsm.PathOf(spares[0]), 1, func(c *cluster) {
				c.sendVia(3*time.Minute, a1, a2, a3)
				scrape := scrapeOf(c.now(), "other", "up", "fast_bucket", "slow_bucket")
				if hasPartInUse {
					c.expect(204, bodyV1(c, scrape[0]), via(a1))
				}
				c.expect(202, bodyV1(c, scrape...), via(spares[0]))
				c.expect(202, bodyV1(c, scrape[:2]...), via(spares[1]))
				pass(9 * time.Second)
				c.sendVia(time.Minute, resuming...)
				c.expectSwitchovers(1)
				c.expectScrapesInOrder("slow_bucket/other", 1)
				c.expectScrapesInOrder("up/t", 36+12)
			})
		}
		run("the path in use stays away", true, a2, a3)
		run("the path in use skips the scrape", false, a2, a3, a1)
	}
}

// A reload replaces all remote_write entries. The former spare paths have nothing that the log lacks.
func TestChangeOfPathPassesOverPathsThatWereRemoved(t *testing.T) {
	t.Parallel()
	for name, added := range map[string]string{"one entry": "a", "a new node": fsm.JoinPath("a", "n4")} {
		runFills(t, name, 1, func(c *cluster) {
			c.sendVia(3*time.Minute, a1, a2, fsm.JoinPath("a", "n3"))
			pass(5 * time.Second)
			c.sendVia(15*time.Second, added)
			c.current("g", added)
			c.sendVia(time.Minute, added)
			c.expectSwitchovers(1)
			c.expectScrapesInOrder("up/t", 36+3+12)
		})
	}
}
