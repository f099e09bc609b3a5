package ingest_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// timing says where the timestamps of a series come from.
type timing string

const (
	scrapeTimes   timing = "scrape times"
	ruleTimes     timing = "rule times"
	measuredTimes timing = "own times"      // the exporter measures at an interval of its own, like cAdvisor
	requestTimes  timing = "request times"  // the exporter reads its clock during each scrape
	frozenTime    timing = "one fixed time" // like a file's modification time
)

// presence says when a series exists.
type presence string

const (
	always       presence = "always"
	periodically presence = "periodically"
	atRandom     presence = "at random"
)

// traits describe one generated series. Each trait is drawn independently of the others.
type traits struct {
	name        string // also determines the shard
	lacksLabels []string
	timing      timing
	interval    time.Duration // of its rule, or of its measurements
	delay       time.Duration // of its own timestamps
	presence    presence
	phase       time.Duration // how long it stays present or absent
	hasMarkers  bool
	isRising    bool
}

func (s traits) String() string {
	return fmt.Sprintf("%s (%s, present %s, markers %t, without %v, interval %v, delay %v, phase %v)",
		s.name, s.timing, s.presence, s.hasMarkers, s.lacksLabels, s.interval, s.delay, s.phase)
}

func (s traits) hasOwnTimes() bool {
	return s.timing == measuredTimes || s.timing == requestTimes || s.timing == frozenTime
}

func oneOf[T string | timing | presence | time.Duration | bool](r *rand.Rand, list ...T) T {
	return list[r.IntN(len(list))]
}

func drawInterval(r *rand.Rand) time.Duration {
	return oneOf[time.Duration](r, 2, 5, 10, 15, 15, 15, 30, 30, 60, 60, 120, 300) * time.Second
}

func drawTraits(r *rand.Rand, id string, scrapeInterval time.Duration) traits {
	suffix := oneOf(r, "", "", "_total", "_count", "_bucket")
	return traits{
		name:        fmt.Sprint(oneOf(r, "", "", "level:"), id, "_", r.IntN(100), suffix),
		lacksLabels: strings.Fields(oneOf(r, "", "", "", "zone", "instance", "job", "instance job zone")),
		timing:      oneOf(r, scrapeTimes, scrapeTimes, ruleTimes, ruleTimes, measuredTimes, requestTimes, frozenTime),
		interval:    oneOf(r, scrapeInterval, drawInterval(r)),
		delay:       oneOf[time.Duration](r, 0, 0, 7, 90, 600) * time.Second,
		presence:    oneOf(r, always, periodically, atRandom),
		phase:       oneOf(r, scrapeInterval, scrapeInterval*5/2, 37*time.Second),
		hasMarkers:  oneOf(r, true, true, false),
		isRising:    suffix != "" || oneOf(r, true, false),
	}
}

// timeAt returns the timestamp that a scrape or an evaluation gets for the series. It is the same for both servers.
func (s traits) timeAt(now int64) (at int64, isPresent bool) {
	elapsed := now - began.UnixMilli() + int64(hashOf(s.name)%1_000_000)
	switch phase := elapsed / s.phase.Milliseconds(); {
	case s.presence == periodically && phase%3 != 0, s.presence == atRandom && hashOf(fmt.Sprint(phase), s.name)%5 < 2:
		return 0, false
	case s.timing == measuredTimes:
		return now - elapsed%s.interval.Milliseconds() - s.delay.Milliseconds(), true
	case s.timing == requestTimes:
		return now + int64(hashOf(fmt.Sprint(elapsed), s.name)%20) - s.delay.Milliseconds(), true
	case s.timing == frozenTime:
		return began.Add(-s.delay).UnixMilli(), true
	}
	return now, true
}

func (s traits) valueAt(at int64) float64 {
	if s.isRising {
		return float64(at)
	}
	return float64(hashOf(fmt.Sprint(at-began.UnixMilli()), s.name) % 3)
}

// mixedPair is a pair of servers with the same targets and rules, whose series have any traits.
type mixedPair struct {
	*cluster
	random   *rand.Rand
	servers  [2]*scraper
	sendsOld bool
	loops    [2][]*endpoint // of each server
	targets  [][2]*endpoint
	series   map[string]traits
}

func (c *cluster) newMixedPair(seed uint64) *mixedPair {
	p := &mixedPair{cluster: c, random: rand.New(rand.NewPCG(seed, 0)), series: map[string]traits{}}
	p.sendsOld = oneOf(p.random, true, false)
	for i, name := range []string{"a", "b"} {
		p.servers[i] = c.newScraper(name, 15*time.Second, 3, 1+p.random.IntN(3))
		p.servers[i].labels = []string{"zone", "east"}
		p.servers[i].lacksLabels = map[string][]string{}
	}
	return p
}

func (p *mixedPair) addRandomTargets() {
	for i := range 2 {
		instance := fmt.Sprint("n", i)
		interval := drawInterval(p.random)
		var list []traits
		for k := range 1 + p.random.IntN(8) {
			list = append(list, drawTraits(p.random, fmt.Sprint(instance, "m", k), interval))
		}
		p.Log(instance, "has", list)
		p.addTarget(instance, interval, list...)
	}
}

// addTarget gives both servers a target, and a rule group for each series with rule times.
func (p *mixedPair) addTarget(instance string, interval time.Duration, list ...traits) (a, b *endpoint) {
	var exposed []traits
	for _, s := range list {
		p.series[s.name] = s
		if s.timing != ruleTimes {
			exposed = append(exposed, s)
			continue
		}
		groups := p.addLoops(instance, s.interval, s)
		groups[0].isRule = true
		groups[1].isRule = true
		if oneOf(p.random, true, false) { // the offset of a group depends on the name of its file
			groups[1].next = groups[0].next
		}
	}
	loops := p.addLoops(instance, interval, exposed...)
	p.targets = append(p.targets, loops)
	return loops[0], loops[1]
}

func (p *mixedPair) addLoops(instance string, interval time.Duration, list ...traits) (loops [2]*endpoint) {
	expose := func(now int64) map[string]int64 {
		times := map[string]int64{}
		for _, s := range list {
			if at, isPresent := s.timeAt(now); isPresent {
				times[s.name] = at
			}
		}
		return times
	}
	for i, server := range p.servers {
		e := p.newEndpoint(server, instance, interval, expose)
		e.next = p.now().Add(time.Duration(p.random.Int64N(int64(interval))))
		e.sendsOld = p.sendsOld
		e.valueOf = func(metric string, at int64) float64 { return p.series[metric].valueAt(at) }
		for _, s := range list {
			server.lacksLabels[s.name] = s.lacksLabels
			if !s.hasMarkers {
				e.unmarked = append(e.unmarked, s.name)
			}
		}
		loops[i] = e
		p.loops[i] = append(p.loops[i], e)
	}
	return loops
}

// start makes a the current source, and then runs both servers.
func (p *mixedPair) start(d time.Duration) {
	p.scrapeEndpoints(20*time.Second, p.loops[0]...)
	p.run(d)
}

// run lets both servers scrape, while the given loops fail.
func (p *mixedPair) run(d time.Duration, failing ...*endpoint) {
	for _, e := range failing {
		e.fails = true
	}
	p.scrapeEndpoints(d, slices.Concat(p.loops[:]...)...)
	for _, e := range failing {
		e.fails = false
	}
}
