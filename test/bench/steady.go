package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

var (
	steadyRate   = flag.Int("steady-rate", 10_000, "samples per second of each server in the scenario steady")
	groupCount   = flag.Int("groups", 200, "pairs in the scenarios groups and burst")
	groupSeries  = flag.Int("group-series", 200, "series of each of these pairs")
	steadyWarmUp = flag.Duration("steady-warm-up", 35*time.Second, "how long steady and groups run before they measure")
	steadyRound  = flag.Duration("steady-round", 15*time.Second, "how long a round of steady and groups lasts")
)

// groupInterval is the scrape interval of the small pairs.
const groupInterval = 15 * time.Second

// measureSteadyPair compares the CPU time for one pair that sends at a steady rate.
func measureSteadyPair(s *harness.Stage, o options) {
	measureSteady(s, o, 1, *steadyRate*int(serverInterval.Seconds()), *serverInterval)
}

// measureGroups compares the CPU time for many small pairs.
func measureGroups(s *harness.Stage, o options) {
	measureSteady(s, o, *groupCount, *groupSeries, groupInterval)
}

// deduplicators returns the chosen competitors that pass on one sample of a pair for each interval.
func deduplicators(s *harness.Stage, o options, interval time.Duration) []competitor {
	list := slices.DeleteFunc(o.chosen(pairCompetitors(s, interval)), func(c competitor) bool { return c.share == 1 })
	if len(list) == 0 {
		s.Fatalf("-programs %q names none that deduplicates", o.programs)
	}
	return list
}

// measureSteady lets pairs write to all competitors at the same time, and compares their CPU time.
func measureSteady(s *harness.Stage, o options, pairs, series int, interval time.Duration) {
	compareSteady(s, o, deduplicators(s, o, interval), pairs, series, interval)
}

// compareSteady is measureSteady for any competitors. It returns the cores of each in each round.
func compareSteady(
	s *harness.Stage, o options, list []competitor, pairs, series int, interval time.Duration,
) (cores [][]float64) {
	onOwnStage(s, func(s *harness.Stage) {
		systems, sinks, urls := make([]system, len(list)), make([]*sink, len(list)), make([]string, len(list))
		for i, c := range list {
			sinks[i] = newSink(s)
			systems[i] = c.start(s, sinks[i])
			urls[i] = systems[i].write
		}
		ctx, stop := context.WithCancel(context.Background())
		defer stop()
		var sending sync.WaitGroup
		servers := newPairTraffic(series, interval).servers(pairs, time.Now().Add(-sendDeadline))
		for _, server := range servers {
			sending.Go(func() { server.sendLive(ctx, s, urls) })
		}
		time.Sleep(*steadyWarmUp)
		cores = measureCores(s, systems, o.rounds, *steadyRound)
		stop()
		sending.Wait()
		sent := 0
		for _, server := range servers {
			sent += server.sent
		}
		fmt.Printf("%d × 2 servers with %d series every %s; CPU against %s:\n", pairs, series, interval, list[0].name)
		for i, c := range list {
			fmt.Printf("  %-24s %s; %.3f cores; peak RSS %d MiB; passed on %.2f %s\n", c.name,
				describeRatios(cores[i], cores[0]), medianOf(cores[i]), peakMiBOfEach(s, systems[i]),
				float64(sinks[i].samples())/float64(sent), describeStandbyUse(systems[i]))
			if release := releaseOf(list, c); release >= 0 {
				fmt.Printf("    CPU against %s: %s\n", lastRelease, describeRatios(cores[i], cores[release]))
			}
		}
	})
	return cores
}

// releaseOf returns the position of the competitor that is the same as c with the last release, or -1.
func releaseOf(list []competitor, c competitor) int {
	return slices.IndexFunc(list, func(r competitor) bool { return r.name == c.name+", "+lastRelease })
}

// sendLive sends each request to all URLs as soon as its samples are scraped, until ctx is done.
func (p *pairServer) sendLive(ctx context.Context, s *harness.Stage, urls []string) {
	for ctx.Err() == nil {
		samples, due := p.nextRequest()
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(due)):
			sendToAll(s, urls, p.nextBody(s, samples))
		}
	}
}
