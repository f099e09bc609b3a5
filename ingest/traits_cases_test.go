package ingest_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func plainSeries(name string) traits {
	return traits{
		name: name, timing: scrapeTimes, interval: 15 * time.Second, presence: always, phase: 15 * time.Second,
		hasMarkers: true, isRising: true,
	}
}

func runMixedPairs(t *testing.T, name string, test func(p *mixedPair)) {
	for seed := range uint64(*offsetVariants) {
		runFills(t, fmt.Sprint(name, "/", seed), 1, func(c *cluster) { test(c.newMixedPair(seed)) })
	}
}

// The rule is like `queue_length > 0`. Among hundreds of targets, some are scraped almost when it runs.
func TestRuleWithoutColonKeepsItsMarkers(t *testing.T) {
	t.Parallel()
	for _, afterScrape := range []time.Duration{-30 * time.Millisecond, 30 * time.Millisecond, 6 * time.Second} {
		runMixedPairs(t, afterScrape.String(), func(p *mixedPair) {
			rule := plainSeries("queue_busy")
			rule.timing = ruleTimes
			rule.presence = atRandom
			a, _ := p.addTarget("n", 15*time.Second, rule, plainSeries("work_total"))
			p.loops[0][0].next = a.next.Add(afterScrape)
			p.start(5 * time.Minute)
			p.expectExactlyCurrentSource()
			for _, l := range p.loggedSamples()["queue_busy/n"] {
				expect.Equal(p, "a sample waits for over 10 s", l.batch.Time-l.time > 10_000, false)
			}
		})
	}
}

func TestDelayedValuesPassAStaleMarker(t *testing.T) {
	t.Parallel()
	for markerOf, story := range map[string]func(p *mixedPair, a, b *endpoint){
		"a": func(p *mixedPair, a, b *endpoint) { p.run(15*time.Second, a, b) },
		"b": func(p *mixedPair, a, b *endpoint) { // a loses the target without markers, and b fails while it fills
			a.next = a.next.Add(105 * time.Second)
			p.run(40 * time.Second)
			p.run(65*time.Second, b)
		},
	} {
		runMixedPairs(t, "of "+markerOf, func(p *mixedPair) {
			delayed := plainSeries("delayed")
			delayed.timing = measuredTimes
			delayed.delay = 3 * time.Minute
			p.sendsOld = true
			a, b := p.addTarget("n", 15*time.Second, delayed, plainSeries("work_total"))
			p.start(2 * time.Minute)
			story(p, a, b)
			p.run(4 * time.Minute)
			p.expectSwitchovers(0)
			isMarker := func(l loggedSample) bool { return math.IsNaN(l.value) && l.batch.Source == markerOf }
			expect.Equal(p, "the log has the marker", slices.ContainsFunc(p.loggedSamples()["delayed/n"], isMarker), true)
			p.expectValuesOfCurrentSource()
		})
	}
}

func TestSeriesInEveryThirdScrapeDoesNotStopFills(t *testing.T) {
	t.Parallel()
	runMixedPairs(t, "", func(p *mixedPair) {
		state := plainSeries("state")
		state.presence = periodically
		state.hasMarkers = false
		a, _ := p.addTarget("n", 15*time.Second, state, plainSeries("work_total"))
		p.start(4 * time.Minute)
		p.run(45*time.Second, a)
		p.run(time.Minute)
		expect.Equal(p, "there is a hole", p.longestDistance("work_total/n") > 23*time.Second, false)
		expect.Equal(p, "samples with up = 0", p.storedFailures(), 0)
	})
}

func TestFederatedRuleContinuesAtASwitchover(t *testing.T) {
	t.Parallel()
	runMixedPairs(t, "", func(p *mixedPair) {
		rule := plainSeries("job:work:rate5m")
		rule.timing = measuredTimes
		rule.delay = 70 * time.Second
		p.addTarget("n", 15*time.Second, rule)
		p.start(3 * time.Minute)
		p.servers[0].stop()
		p.run(3 * time.Minute)
		logged := p.loggedSamples()[rule.name+"/n"]
		for _, m := range p.servers[1].scraped[rule.name+"/n"][1:] {
			expect.Equal(p, "a result is missing", m.taken != 0 && !hasSample(logged, m), false)
		}
	})
}

func TestDelayedValuesPassTheFormerSourcesMarker(t *testing.T) {
	t.Parallel()
	runMixedPairs(t, "", func(p *mixedPair) {
		delayed := plainSeries("delayed")
		delayed.timing = measuredTimes
		delayed.delay = 3 * time.Minute
		p.sendsOld = true
		a, b := p.addTarget("n", 15*time.Second, delayed, plainSeries("work_total"))
		p.start(2 * time.Minute)
		p.run(45*time.Second, a, b)
		p.servers[0].stop()
		p.run(4 * time.Minute)
		p.expectSwitchovers(1)
		logged := p.loggedSamples()["delayed/n"]
		for _, m := range p.servers[1].scraped["delayed/n"] {
			expect.Equal(p, "a value is missing", m.status == 204 && !hasSample(logged, m), false)
		}
	})
}
