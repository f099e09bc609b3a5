package ingest_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest"
)

var fillCases = flag.Uint64("fill-cases", 40, "number of random cases of TestFillProperty")

// Two or three sources with several shards scrape the same targets, while random faults happen to their scrapes, to
// them, to the leader and to the log. The log has every scrape that a source delivered in time, once and in order, and
// no stale marker or `up` = 0 that another source contradicts.
func TestFillProperty(t *testing.T) {
	for i := range *fillCases {
		random := rand.New(rand.NewPCG(*seed+i, 1))
		runFills(t, fmt.Sprint("-seed=", *seed+i), pick(random, 1, 3), func(c *cluster) {
			c.expectWhole(c.scrapeWithFaults(random)...)
		})
	}
}

// The same faults leave holes and false samples without fills. So TestFillProperty can fail.
func TestControlWithoutFillsHasHoles(t *testing.T) {
	var holes, falseSamples int
	for i := range uint64(8) {
		random := rand.New(rand.NewPCG(i, 1))
		runFills(t, fmt.Sprint("-seed=", i), pick(random, 1, 3), func(c *cluster) {
			h, f := c.judge(c.scrapeWithFaults(random)...)
			holes, falseSamples = holes+len(h), falseSamples+len(f)
			if n := c.filled(); n > 0 {
				c.Errorf("%d samples were filled", n)
			}
		}, func(o *ingest.Options) { o.Policy.Fill = false })
	}
	if holes == 0 || falseSamples == 0 {
		t.Errorf("%d holes and %d false samples, want some of both", holes, falseSamples)
	}
}

func (c *cluster) scrapeWithFaults(random *rand.Rand) (servers []*scraper) {
	interval := pick[time.Duration](random, 2, 5, 15) * time.Second
	for _, name := range []string{"a", "b", "c"}[:2+random.IntN(2)] {
		s := c.newScraper(name, interval, 4, 1+random.IntN(4))
		s.clock, s.deadline = between(random, -guard/2, guard/2), between(random, 0, min(5*time.Second, interval))
		s.protocol, s.via = pick(random, wire.V1, wire.V2), random.IntN(len(c.nodes))
		s.byLabels, s.joins = random.IntN(2) == 0, random.IntN(4) == 0
		servers = append(servers, s)
	}
	c.scrape(3*interval+25*time.Second, servers...)
	for range 2 + random.IntN(8) {
		c.causeScrapeFault(random, servers)
		c.scrape(between(random, scrapeTick, 3*interval+15*time.Second), servers...)
	}
	c.heal()
	for _, s := range servers {
		s.down, s.cut = false, false
	}
	c.scrape(2*interval+70*time.Second, servers...)
	return servers
}

func (c *cluster) causeScrapeFault(random *rand.Rand, servers []*scraper) {
	s, lasts := pick(random, servers...), between(random, time.Second, 40*time.Second)
	if current, _, _ := c.Current(groupG); random.IntN(2) == 0 { // faults of the current source matter most
		s = servers[current[0]-'a']
	}
	number := random.IntN(len(s.targets))
	what := pick(random, "fails", "fails", "unknown", "flaps", "restart", "restart", "cut", "stuck", "leader", "log", "promote")
	c.Logf("%v: %s, source %s, target %d, for %v", c.now().Sub(began), what, s.name, number, lasts)
	switch target := &s.targets[number]; what {
	case "fails":
		target.fails = !target.fails
	case "unknown":
		target.unknown = !target.unknown
	case "flaps":
		for range 6 {
			target.fails = random.IntN(2) == 0
			c.scrape(s.interval, servers...)
		}
	case "restart":
		s.stop()
		c.scrape(lasts/2, servers...)
		s.down = false
	case "cut":
		s.cut = true
		c.scrape(lasts, servers...)
		s.cut = false
	case "stuck":
		s.shards[0].isStuck = true
		c.scrape(lasts, servers...)
		s.shards[0].isStuck = false
	case "leader":
		if next := (int(c.leader.Load()) + 1) % len(c.nodes); len(c.nodes) > 1 && random.IntN(2) == 0 {
			c.crash(next)
		} else {
			c.elect(next)
		}
	case "log":
		c.failSomeBatches(rand.New(rand.NewPCG(random.Uint64(), 0)))
	case "promote":
		c.operate(fsm.OpPromote, s.name)
	}
}

// failSomeBatches makes a few of the next batches fail, with a certain or an uncertain result. Fills fail most often.
func (c *cluster) failSomeBatches(random *rand.Rand) {
	var mu sync.Mutex
	var isFill bool
	fails := 1 + random.IntN(8)
	c.interfere(func(entry []byte) bool {
		b, err := fsm.DecodeBatch(entry)
		mu.Lock()
		defer mu.Unlock()
		isFill = b.Flags&fsm.FlagFill != 0
		return err == nil
	}, func() error {
		mu.Lock()
		defer mu.Unlock()
		if fails == 0 || random.IntN(3) > 0 || !isFill && random.IntN(20) > 0 {
			return nil
		}
		fails--
		return pick(random, errLost, errUnheard)
	})
}
