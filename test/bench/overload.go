package main

import (
	"context"
	"flag"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	overloadSeries   = flag.Int("overload.series", 1_000_000, "series of the pair in the scenario overload")
	overloadInterval = flag.Duration("overload.interval", 30*time.Second, "its scrape interval")
	overloadRounds   = flag.Int("overload.rounds", 10, "its scrapes of each target; the first three and the last two never fail")
	overloadShards   = flag.String("overload.shards", "1,4,50", "shards of each server; a row for each")
)

// measureOverload compares the leader's CPU time per delivered sample when 30 % of each server's scrapes fail with that
// for a healthy pair.
func measureOverload(s *harness.Stage, o options) {
	site := failingSite{rounds: *overloadRounds}
	site.series = *overloadSeries / seriesOfTarget * seriesOfTarget
	site.interval = *overloadInterval
	for shards := range strings.SplitSeq(*overloadShards, ",") {
		site.shards = expect.Value(strconv.Atoi(shards))
		fmt.Printf("a pair with %d series every %v and %d shards, three nodes:\n", site.series, site.interval, site.shards)
		for _, c := range o.chosen([]competitor{{name: "this"}, {name: lastRelease}}) {
			var micros [2]float64
			for i, failing := range []float64{0, 0.3} {
				site.failing = failing
				onOwnStage(s, func(s *harness.Stage) { micros[i] = runFailingSite(s, c.name, site) })
			}
			fmt.Printf("  %-5s CPU per delivered sample against a healthy pair: %.2f, aim 2\n", c.name, micros[1]/micros[0])
		}
	}
}

// runFailingSite returns the leader's CPU time per delivered sample, in microseconds. It counts from the first round that
// may have failures until the storage has the last round, or until that is five rounds late.
func runFailingSite(s *harness.Stage, program string, site failingSite) (micros float64) {
	k := &failingSink{newest: make([]int64, site.series)}
	storage := httptest.NewServer(sinkHandler(&k.mu, k.store))
	s.Cleanup(storage.Close)
	cluster := harness.NewCluster(s, 3, harness.Map{"name": "sink", "url": storage.URL})
	if program == lastRelease {
		asRelease(s, lastReleaseCommit)(cluster)
	}
	leader := cluster.Start().WaitReady().Leader()
	site.start = time.Now().Add(time.Second).Truncate(time.Millisecond)
	k.site = site

	ctx, stop := context.WithDeadline(context.Background(), site.start.Add(time.Duration(site.rounds+5)*site.interval))
	var servers sync.WaitGroup
	defer servers.Wait()
	defer stop()
	for number, name := range []string{"a", "b"} {
		to := &writer{urls: []string{leader.WriteURL() + "?highlander_group=bench&highlander_source=" + name}}
		servers.Go(func() { newFailingServer(site, number).run(ctx, to) })
	}
	sleepUntil(ctx, site.start.Add(3*site.interval))
	before, _ := k.counted()
	processes := []*harness.Process{leader.Process}
	began := cpuSeconds(s, processes)
	counts, complete := before, 0
	for complete < site.series-site.targets() && sleepUntil(ctx, time.Now().Add(time.Second)) {
		counts, complete = k.counted()
	}
	micros = (cpuSeconds(s, processes) - began) * 1e6 / float64(counts.delivered-before.delivered)
	late := time.Since(site.start.Add(time.Duration(site.rounds) * site.interval)).Round(time.Second)
	fmt.Printf("  %-5s %2.0f %% fail: %.2f µs per sample, %d MiB; %v behind, with %.0f %% of the series complete\n        %v\n        %s\n",
		program, 100*site.failing, micros, peakRSS(s, processes)>>20, late, 100*float64(complete)/float64(site.series-site.targets()), counts,
		describeStandbyUse(system{cluster: cluster}))
	if counts.unscraped > 0 {
		s.Fatalf("%s has delivered samples that no server has scraped", program)
	}
	return micros
}
