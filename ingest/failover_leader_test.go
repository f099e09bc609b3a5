package ingest_test

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

// The leader dies during a backfill. The next leader does not write again what is already in the log.
func TestLeaderDiesDuringBackfill(t *testing.T) {
	t.Parallel()
	for after := range 12 {
		run(t, 3, func(c *cluster) {
			a, b := newPair()
			c.run(2*time.Minute, a, b)
			passed := 0
			c.interfere(isBackfill, func() error {
				if passed++; passed > after && passed%2 == 0 {
					return errLost // later entries are committed, if the leader proposes them
				}
				return nil
			})
			a.kill()
			for range 100 {
				if current, _, _ := c.Current(groupG); current == "a" {
					c.run(tick, b)
				}
			}
			c.heal()
			c.crash(2)
			c.run(time.Minute, a, b)
			c.checkNoGap(a, b)
			c.checkHistory("b")
			c.checkCounted(a, b)
		})
	}
}

// A new leader cannot reach the only node that has copies of a standby's requests. The node returns just before the next switchover, and
// its copies are backfilled.
func TestLateCopiesAreBackfilled(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		a, b := newPair()
		b.via = 1
		c.run(time.Minute, a, b)
		a.kill()
		c.run(10*time.Second, a, b) // shorter than failover_timeout
		b.via = 2
		c.nodes[1].down.Store(true)
		c.crash(2)
		c.run(500*time.Millisecond, a, b)
		c.nodes[1].down.Store(false)
		c.run(time.Minute, a, b)
		c.current("g", "b")
		c.checkNoGap(a, b)
	})
}

// A new leader learns the usual interval of each source from the buffered requests. So it replaces a source that died with the old leader
// after the normal time.
func TestNewLeaderKnowsIntervals(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		a, b := newServer("a", 0), newServer("b", 100*time.Millisecond)
		a.interval, b.interval = 250*time.Millisecond, 250*time.Millisecond // less than what tells bursts from an interval
		c.run(40*time.Second, a, b)
		a.kill()
		c.crash(1)
		c.run(7*time.Second, a, b)
		c.current("g", "b")
	}, func(o *ingest.Options) { o.Policy.FailoverTimeout = 4 * time.Second })
}

// scrapeInTurn lets a second pass, in which each source sends one of its targets. They have one target for each second of the interval.
func (c *cluster) scrapeInTurn(interval time.Duration, sources ...string) {
	pass(time.Second)
	for _, source := range sources {
		target := (c.now().Unix() + int64(source[0])*7) % int64(interval.Seconds())
		c.nodes[1].post(bodyV1(c, series(c.now(), "__name__", "up", "instance", fmt.Sprint(target), "job", "j")), by("g", source))
	}
}

// A busy source that dies with the leader is replaced as soon as any other, whatever its scrape interval.
func TestBusySourceDiesWithTheLeader(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{15 * time.Second, 30 * time.Second, time.Minute} {
		runCase(t, fmt.Sprint(interval), 3, func(c *cluster) {
			c.scrapeInTurn(interval, "a")
			for range 150 {
				c.scrapeInTurn(interval, "a", "b")
			}
			c.current("g", "a")
			c.crash(1)
			killed := c.now()
			for current := "a"; current == "a" && c.now().Sub(killed) < 2*time.Minute; current, _, _ = c.Current(groupG) {
				c.scrapeInTurn(interval, "b")
			}
			c.Log("the switchover came after", c.now().Sub(killed))
			expect.Equal(c, "a switchover within 22 s", c.now().Sub(killed) <= 22*time.Second, true)
		})
	}
}

// A source that sends once a minute is not mistaken for a silent one because its standby sends every second.
func TestNewLeaderKeepsASlowSourceWithABusyStandby(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		a := c.newSlowServer("a", 0)
		b := newFastServer("b", a.series, 0)
		c.run(2*time.Minute+time.Second, a)
		c.run(50*time.Second, a, &b)
		c.current("g", "a")
		c.run(10*time.Second, a, &b)
		c.elect(1)
		c.run(55*time.Second, a, &b)
		history, _ := c.Group(groupG)
		for _, past := range history.History {
			expect.Equal(c, "a switchover for silence", past.Reason == fsm.ReasonSilence, false)
		}
	})
}

// A standby was cut off, and comes back after the current source has died. This leader has never seen it. The standby's first request has
// old samples, but the requests just after it have the samples that are missing.
func TestStandbyThatCatchesUpLeavesNoGap(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		a, b := newPair()
		c.run(time.Minute, a, b)
		b.cut = true
		c.elect(1)
		c.run(10*time.Minute, a, b)
		a.kill()
		c.run(time.Minute, b)
		b.cut = false
		c.failsOver(a, b)
	})
}

// The body of a request arrives slowly, and meanwhile its node loses the leadership and wins it again. The request's source is new in a
// full group. The old leadership has not heard the other sources for a while, but they do not count as silent, and none is forgotten.
func TestEarlierLeadershipForgetsNoSource(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		c.says("c", http.StatusNoContent) // of equally silent sources a is forgotten first, which is a standby
		c.live(20*time.Second, "a", "b", "c")
		body, status := c.sample("__name__", "up"), make(chan int)
		arriving, sender := io.Pipe()
		go func() {
			status <- c.nodes[0].post(nil, by("g", "new"), func(r *http.Request) { r.Body, r.ContentLength = arriving, int64(len(body)) }).Code
		}()
		_, _ = sender.Write(body[:1])
		c.elect(1)
		c.live(20*time.Second, "a", "b", "c")
		c.elect(0)
		c.live(time.Second, "a", "b", "c")
		buffered := c.leading().metric(bufferedHere)
		_, _ = sender.Write(body[1:])
		expect.Equal(t, "status of a source without room", <-status, http.StatusServiceUnavailable)
		expect.Equal(t, "buffered requests", c.leading().metric(bufferedHere), buffered)
	}, func(o *ingest.Options) { o.MaxSources = 3 })
}

// Every node drops the requests that were backfilled. Otherwise the next leader would backfill and count them again.
func TestBackfilledRequestsAreDroppedEverywhere(t *testing.T) {
	t.Parallel()
	run(t, 3, func(c *cluster) {
		a, b := newPair()
		a.via, b.via = 1, 2
		c.run(2*time.Minute, a, b)
		for i := range 4 {
			to, other := b, a
			if i%2 == 1 {
				to, other = a, b
			}
			c.operate(fsm.OpPromote, to.name)
			other.cut = true // so that no other request is buffered
			c.run(12*time.Second, a, b)
			c.current("g", to.name)
			for _, n := range c.nodes {
				if requests := n.metric(bufferedHere); requests > 2*25+2 { // two minutes of requests were buffered, so most must be gone
					t.Errorf("node %d has %v requests", n.id, requests)
				}
			}
			other.cut = false
			c.elect(int(c.leader.Load()+1) % 3)
			c.run(2*time.Second, a, b)
		}
		c.checkCounted(a, b)
		c.checkNoGap(a, b)
	})
}

var seed = flag.Uint64("seed", 1, "first random case of TestFailoverProperty")

// Two or three sources scrape the same values, while random faults happen to them, to the leader and to the log. No sample is missing,
// repeated or out of order.
func TestFailoverProperty(t *testing.T) {
	t.Parallel()
	cases := uint64(100)
	if testing.Short() {
		cases = 20
	}
	for i := range cases {
		random := rand.New(rand.NewPCG(*seed+i, 0))
		runCase(t, fmt.Sprint("-seed=", *seed+i), pick(random, 1, 3), func(c *cluster) {
			servers := randomServers(random, len(c.nodes))
			c.run(between(random, 20*time.Second, 150*time.Second), servers...)
			for range 1 + random.IntN(8) {
				c.causeFault(random, servers)
				c.run(between(random, 250*time.Millisecond, 45*time.Second), servers...)
			}
			c.run(time.Minute, servers...)
			c.check(servers...)
		})
	}
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// between returns a random duration in whole milliseconds.
func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Truncate(time.Millisecond)
}

func randomServers(random *rand.Rand, nodes int) (servers []*server) {
	interval := pick[time.Duration](random, 1, 5, 10) * time.Second
	for _, name := range []string{"a", "b", "c"}[:2+random.IntN(2)] {
		s := newServer(name, between(random, 0, interval))
		s.interval, s.shards, s.via = interval, 1+random.IntN(3), random.IntN(nodes)
		s.clock = between(random, -guard/2, guard/2)
		for range s.shards {
			s.lags = append(s.lags, between(random, 0, 8*time.Second))
		}
		servers = append(servers, s)
	}
	return servers
}

func (c *cluster) causeFault(random *rand.Rand, servers []*server) {
	s := pick(random, servers...)
	next := func(n int) int { return (int(c.leader.Load()) + n) % len(c.nodes) }
	what := pick(random, "crash", "cut", "mend", "elect", "crash leader", "crash both", "backfill", fsm.OpPromote, fsm.OpWeight)
	c.Logf("%v: %s, source %s", c.now().Sub(began), what, s.name)
	switch what {
	case "crash":
		s.kill()
	case "cut":
		s.cut = true
	case "mend":
		s.cut, s.dead = false, false
	case "elect":
		c.elect(next(1))
	case "crash leader", "crash both":
		if what == "crash both" {
			s.kill()
		}
		if len(c.nodes) > 1 {
			c.crash(next(1 + random.IntN(2)))
		}
	case "backfill": // some of the buffered requests that are proposed at once fail, with a certain or uncertain result
		fails, random := 1+random.IntN(4), rand.New(rand.NewPCG(random.Uint64(), 0)) // for the goroutine of the backfill
		c.interfere(isBackfill, func() error {
			if fails == 0 || random.IntN(4) > 0 {
				return nil
			}
			fails--
			return pick(random, errLost, errUnheard)
		})
	default:
		g, _ := c.Group(groupG)
		if slices.ContainsFunc(g.Sources, func(known fsm.Source) bool { return known.Name == s.name }) { // the state has heard of it
			c.operate(what, s.name, random.Uint64N(4))
		}
	}
}
