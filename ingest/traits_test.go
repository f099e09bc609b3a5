package ingest_test

import (
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

var (
	traitSeeds     = flag.Uint64("traits", 40, "number of seeds for the tests that combine the traits of series")
	firstTraitSeed = flag.Uint64("first-traits", 1, "the first of those seeds")
)

func runWithRandomTraits(t *testing.T, test func(p *mixedPair)) {
	t.Parallel()
	seeds := *traitSeeds
	if testing.Short() {
		seeds = 3
	}
	for seed := *firstTraitSeed; seed < *firstTraitSeed+seeds; seed++ {
		runFills(t, fmt.Sprint(seed), 1, func(c *cluster) {
			p := c.newMixedPair(seed)
			p.addRandomTargets()
			test(p)
		})
	}
}

func TestAnyTraitsInAHealthyPair(t *testing.T) {
	runWithRandomTraits(t, func(p *mixedPair) {
		p.start(max(8*time.Minute, 6*p.slowestInterval()))
		p.expectSwitchovers(0)
		p.expectExactlyCurrentSource()
		p.expectValuesOfCurrentSource()
	})
}

func TestAnyTraitsWhileScrapesFail(t *testing.T) {
	runWithRandomTraits(t, func(p *mixedPair) {
		p.start(max(2*time.Minute, 2*p.slowestInterval()))
		for range 3 {
			target := p.targets[p.random.IntN(len(p.targets))]
			for range 1 + p.random.IntN(2) {
				failing := [][]*endpoint{target[:1], target[1:], target[:]}[p.random.IntN(3)]
				p.run(oneOf[time.Duration](p.random, 1, 1, 2, 3)*target[0].interval, failing...)
			}
			p.run(time.Minute)
		}
		p.run(3*time.Minute + p.slowestInterval())
		p.expectValuesOfCurrentSource()
	})
}

func (p *mixedPair) slowestInterval() time.Duration {
	return max(p.targets[0][0].interval, p.targets[1][0].interval)
}

// loggedByScraperKey returns the log's samples under the keys of scraper.scraped, which always contain the instance.
func (p *mixedPair) loggedByScraperKey() map[string][]loggedSample {
	logged := p.loggedSamples()
	late, _ := p.lateSamples()
	byKey := map[string][]loggedSample{}
	for _, server := range p.servers {
		for key, scraped := range server.scraped {
			bare := scraped[0].metric + "/"
			byKey[key] = slices.Concat(logged[key], logged[bare], late[key], late[bare])
		}
	}
	return byKey
}

func hasSample(logged []loggedSample, m *scrapedSample) bool {
	return slices.ContainsFunc(logged, func(l loggedSample) bool {
		return l.time == m.time && math.Float64bits(l.value) == math.Float64bits(m.value)
	})
}

func (p *mixedPair) report(key, what string, times []int64) {
	p.Helper()
	if len(times) == 0 {
		return
	}
	for i := range times {
		times[i] -= began.UnixMilli()
	}
	metric, instance, _ := strings.Cut(key, "/")
	if s, isGenerated := p.series[metric]; isGenerated {
		key = s.String()
	}
	p.Errorf("%s: %s, scraped every %v, %d switchovers: at %v ms",
		what, key, p.intervalOf(instance), len(p.group("g").History)-1, times)
}

func (p *mixedPair) intervalOf(instance string) time.Duration {
	for _, target := range p.targets {
		if target[0].instance == instance {
			return target[0].interval
		}
	}
	return p.servers[0].interval
}

// expectExactlyCurrentSource requires that the log has all of a's samples and stale markers, and nothing else.
func (p *mixedPair) expectExactlyCurrentSource() {
	p.Helper()
	settled := p.now().Add(-30 * time.Second).UnixMilli() // a marker may wait for the shard with its `up`
	for key, logged := range p.loggedByScraperKey() {
		if p.mayOvertakeUp(key) {
			continue
		}
		var missing, extra []int64
		for _, m := range p.servers[0].scraped[key] {
			if m.taken != 0 && m.taken < settled && !hasSample(logged, m) {
				missing = append(missing, m.time)
			}
		}
		for _, l := range logged {
			if l.batch.Source != "a" && !p.mayLookLikeHole(key) && !p.precedesFirstScrape(key, l) {
				extra = append(extra, l.time)
			}
		}
		p.report(key, "missing samples", missing)
		p.report(key, "samples of the standby", extra)
	}
}

// expectValuesOfCurrentSource requires that the log has each value that got 204, or the other server's value of the same
// series and interval.
func (p *mixedPair) expectValuesOfCurrentSource() {
	p.Helper()
	for key, logged := range p.loggedByScraperKey() {
		var lost []int64
		for _, server := range p.servers {
			for _, m := range server.scraped[key] {
				isReplacement := func(l loggedSample) bool {
					distance := time.Duration(l.time-m.time).Abs() * time.Millisecond
					return l.batch.Source != server.name && !math.IsNaN(l.value) && distance <= p.reachOf(m)
				}
				isValue := m.status == 204 && !math.IsNaN(m.value)
				isMissing := isValue && !hasSample(logged, m) && !slices.ContainsFunc(logged, isReplacement)
				if isMissing && !p.precedesTakeover(server, m, logged) {
					lost = append(lost, m.time)
				}
			}
		}
		p.report(key, "lost values", lost)
	}
}

// reachOf returns how far from a sample its replacement may be.
func (p *mixedPair) reachOf(m *scrapedSample) time.Duration {
	if s := p.series[m.metric]; s.timing == ruleTimes {
		return s.interval + guard
	}
	return p.intervalOf(m.instance) + guard
}

// The following combinations are exempt from one of the checks. docs/guarantees.md describes them.

// mayLookLikeHole reports whether a series comes and goes without stale markers. Its pauses look like a lost request or
// a skipped evaluation, so a sample that the standby has in a pause may be filled. The sample is real.
func (p *mixedPair) mayLookLikeHole(key string) bool {
	metric, _, _ := strings.Cut(key, "/")
	s, isGenerated := p.series[metric]
	return isGenerated && s.presence != always && !s.hasMarkers
}

// precedesFirstScrape reports whether a sample is older than a's first scrape of its target. Until then, only the
// standby has the target.
func (p *mixedPair) precedesFirstScrape(key string, l loggedSample) bool {
	_, instance, _ := strings.Cut(key, "/")
	return l.time < p.servers[0].scraped["up/"+instance][0].time
}

// mayOvertakeUp reports whether a series of this target can pause and resume before another shard sends the `up` of the
// scrape in between. With its own timestamps or without markers, that looks like a failed or missed scrape, which the
// standby's may replace. It takes an interval below batch_send_deadline.
func (p *mixedPair) mayOvertakeUp(key string) bool {
	_, instance, _ := strings.Cut(key, "/")
	if a := p.servers[0]; len(a.shards) == 1 || p.intervalOf(instance) >= a.deadline {
		return false
	}
	for _, s := range p.series {
		mayMislead := s.hasOwnTimes() && s.hasMarkers || s.timing == scrapeTimes && !s.hasMarkers
		if mayMislead && s.presence != always && p.servers[0].scraped[s.name+"/"+instance] != nil {
			return true
		}
	}
	return false
}

// precedesTakeover reports whether a sample has an exporter's timestamp from before its server took over, and cannot be
// told from a sample that the server scraped or computed as a standby. That is so if the former source ended the series
// at the very time of the switchover, or if the series looks like a recording rule that the former source did not have.
func (p *mixedPair) precedesTakeover(server *scraper, m *scrapedSample, logged []loggedSample) bool {
	s := p.series[m.metric]
	mayPause := s.hasMarkers || s.presence != always || s.delay+s.interval >= 5*time.Minute
	looksLikeOldRule := strings.Contains(s.name, ":") && mayPause
	return s.hasOwnTimes() && slices.ContainsFunc(p.group("g").History[1:], func(change fsm.PastSwitchover) bool {
		if change.To != server.name || m.time > change.At || m.taken < change.At {
			return false
		}
		endsJustBefore := func(l loggedSample) bool {
			return math.IsNaN(l.value) && l.time <= change.At && l.time >= server.reachedBy(change.At)-5000
		}
		return looksLikeOldRule || slices.ContainsFunc(logged, endsJustBefore)
	})
}

// reachedBy returns the newest time among the samples that the server had sent before at.
func (s *scraper) reachedBy(at int64) (newest int64) {
	for _, samples := range s.scraped {
		for _, m := range samples {
			if m.taken != 0 && m.taken < at {
				newest = max(newest, m.time)
			}
		}
	}
	return newest
}
