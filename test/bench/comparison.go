package main

import (
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The flags of the scenario comparison. The live phase and the outage should be multiples of the interval.
var (
	comparisonInterval = flag.Duration("comparison.interval", siteInterval, "the scrape interval in comparison")
	comparisonWarmUp   = flag.Duration("comparison.warm-up", 4*time.Minute, "its warm-up after the pair has started")
	comparisonLive     = flag.Duration("comparison.live", 150*time.Second, "how long it measures live samples")
	comparisonOutage   = flag.Duration("comparison.outage", 3*time.Minute, "how long its links are down")
)

// freshFirstFlag is vmagent's equivalent of newest_first.
const freshFirstFlag = "-remoteWrite.inmemoryQueues"

// contender is a program at the site, with a link and a VictoriaMetrics of its own.
type contender struct {
	system
	name    string
	uplink  uplink
	storage *harness.VictoriaMetrics

	// The bytes of the live phase, of the measured part of the outage, and of the catch-up.
	liveBytes, diskBytes, catchUpBytes float64
	catchUpTime                        time.Duration
}

// startContender starts a cluster with the settings of docs/remote-site.md, or with 0 nodes a vmagent with their
// equivalents. vmagent uses zstd by default.
func startContender(s *harness.Stage, name string, nodes int, link badlink.Options) *contender {
	c := &contender{name: name, storage: harness.StartVictoriaMetrics(s, "-dedup.minScrapeInterval=1ms")}
	c.uplink.link = badlink.Start(s, c.storage.Web, link)
	url := "http://" + c.uplink.link.Address() + "/api/v1/write"
	if nodes > 0 {
		destination := harness.Map{"name": "lts", "url": url, "compression": "zstd", "newest_first": true}
		c.system = systemOf(harness.NewCluster(s, nodes, destination).Start().WaitReady())
		return c
	}
	p, write := harness.StartVMAgent(s, url, append(dedupArgs(*comparisonInterval),
		freshFirstFlag+"=1",
		"-remoteWrite.retryMaxInterval=5s", // like the default of max_backoff
	)...)
	c.system = system{write: write, processes: []*harness.Process{p}}
	return c
}

// measureComparison produces the table of README.md. One real pair writes to vmagent, to one node and to three nodes,
// before, during and after an outage of their links.
func measureComparison(s *harness.Stage, o options) {
	if !vmagentHas(s, "the scenario comparison is skipped", dedupFlag, dropLabelsFlag, freshFirstFlag) {
		return
	}
	onOwnStage(s, func(s *harness.Stage) {
		interval := *comparisonInterval
		all := []*contender{
			startContender(s, "vmagent", 0, o.link.link),
			startContender(s, "one node", 1, o.link.link),
			startContender(s, "three nodes", 3, o.link.link),
		}
		var systems []system
		var urls []string
		for _, c := range all {
			systems = append(systems, c.system)
			urls = append(urls, c.write)
		}
		reference := harness.StartVictoriaMetrics(s) // gets the first server directly
		startSmallPair(s, interval, func(replica int) []harness.Map {
			if replica == 0 {
				return []harness.Map{startRelay(s, "a", append(urls, reference.WriteURL())).queue(1)}
			}
			return []harness.Map{startRelay(s, "b", urls).queue(1)}
		})
		began := time.Now()
		warmUpCores := measureCores(s, systems, 1, *comparisonWarmUp)

		liveFrom := time.Now()
		for _, c := range all {
			c.liveBytes = -c.uplink.bytes()
		}
		cores := measureCores(s, systems, 1, *comparisonLive)
		down := time.Now()
		var done sync.WaitGroup
		for _, c := range all {
			c.liveBytes += c.uplink.bytes()
			done.Go(func() {
				c.bufferOutage(s)
				c.catchUp(s)
			})
		}
		done.Wait()

		until := time.Now()
		time.Sleep(interval + 3*sendDeadline) // samples wait in the queue of Prometheus, and in vmagent's deduplication
		want := countBySeries(s, reference, began, until)
		liveSamples := float64(sumOf(countBySeries(s, reference, liveFrom, down)))
		up := down.Add(*comparisonOutage)
		diskSamples := float64(sumOf(countBySeries(s, reference, down.Add(*comparisonOutage/3), up)))
		fmt.Printf("a real pair with %d series every %v, over %.1f Mbit/s and %v, which is down for %v:\n", len(want),
			interval, float64(o.link.link.BytesPerSecond)*8/1e6, o.link.link.RoundTrip, *comparisonOutage)
		for i, c := range all {
			fmt.Printf("  %-12s %.4f cores, %.4f in the warm-up; peak RSS %d MiB\n",
				c.name, cores[i][0], warmUpCores[i][0], peakMiBOfEach(s, c.system))
			fmt.Printf("    bytes per sample: %.1f live on the link, %.1f on disk; caught up in %v with %.2f MB\n",
				c.liveBytes/liveSamples, c.diskBytes/diskSamples, c.catchUpTime.Round(time.Second), c.catchUpBytes/1e6)
			c.checkStored(s, countBySeries(s, c.storage, began, until), want)
		}
	})
}

// bufferOutage cuts the link, and measures the growth of the backlog in the last two thirds of the outage. By default,
// that part begins after untilCompressed.
func (c *contender) bufferOutage(s *harness.Stage) {
	c.uplink.link.Down()
	time.Sleep(*comparisonOutage / 3)
	before := c.backlogBytes(s)
	time.Sleep(*comparisonOutage * 2 / 3)
	c.diskBytes = c.backlogBytes(s) - before
	c.uplink.link.Up()
}

func (c *contender) backlogBytes(s *harness.Stage) float64 {
	if c.cluster == nil {
		bytes, err := pendingBytes(metricsURL(c.write))
		expect.NoError(s, err)
		return bytes
	}
	d, err := c.cluster.Leader().Destination("lts")
	expect.NoError(s, err)
	return float64(d.Backlog.Bytes)
}

// isBehind reports whether samples from before a time have not been delivered yet.
func (c *contender) isBehind(s *harness.Stage, since time.Time) bool {
	if c.cluster == nil { // vmagent has no metric for the age of its queue, and leaves out the blocks in flight
		return c.backlogBytes(s) > 0 || c.uplink.link.Counts().Pending > 0
	}
	elapsed := time.Since(since).Seconds()
	age, err := c.cluster.Leader().Metric(`highlander_destination_backlog_age_seconds{destination="lts"}`)
	expect.NoError(s, err)
	return age >= elapsed
}

// catchUp measures the time and the bytes until the backlog is delivered. They include the live samples of that time.
func (c *contender) catchUp(s *harness.Stage) {
	up, before := time.Now(), c.uplink.bytes()
	for c.isBehind(s, up) {
		if time.Since(up) > flakyPatience {
			s.Errorf("%s has not caught up after %v", c.name, flakyPatience)
			break
		}
		time.Sleep(250 * time.Millisecond)
	}
	c.catchUpTime = time.Since(up)
	c.catchUpBytes = c.uplink.bytes() - before
}

// checkStored compares the number of samples of each series with the first server's. For highlander, they must be
// equal. vmagent may store the second server's scrapes, which have other times, so the period can contain one more or
// one fewer. It also deduplicates by the time of arrival, so its documentation allows a margin of error.
func (c *contender) checkStored(s *harness.Stage, got, want map[string]int) {
	var slack, allowed, missing, doubled int
	if c.cluster == nil {
		slack = 1
		allowed = sumOf(want) / 200
	}
	for series, n := range want {
		missing += max(n-got[series]-slack, 0)
	}
	for series, n := range got {
		doubled += max(n-want[series]-slack, 0)
	}
	fmt.Printf("    %d samples stored, and %d by the first server: %d missing, %d doubled\n",
		sumOf(got), sumOf(want), missing, doubled)
	if len(want) < smallPairSeries || missing+doubled > allowed {
		s.Errorf("%s: %d samples of %d series are missing and %d doubled, want at most %d, and %d series or more",
			c.name, missing, len(want), doubled, allowed, smallPairSeries)
	}
}
