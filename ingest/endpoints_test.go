package ingest_test

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/test/expect"
)

// endpoint is one scrape loop of a scraper. Unlike a scrapeTarget, it reports its size, its series may have their own
// timestamps with track_timestamps_staleness, and several endpoints may have the same instance.
type endpoint struct {
	server   *scraper
	instance string
	interval time.Duration
	expose   func(now int64) (times map[string]int64) // by metric; the time is also the value
	fails    bool
	noSize   bool
	isRule   bool // it is a rule group, which has no `up`
	// sendsOld is for a server with an out-of-order window, which sends on repeats and older samples.
	sendsOld bool
	unmarked []string                              // metrics that get no stale markers
	valueOf  func(metric string, at int64) float64 // optional

	next time.Time
	live []string
}

func (c *cluster) newEndpoint(s *scraper, instance string, interval time.Duration, expose func(int64) map[string]int64) *endpoint {
	hash := hashOf(c.Name(), s.name, instance, interval.String())
	offset := time.Duration(hash%uint64(interval.Milliseconds())) * time.Millisecond
	return &endpoint{server: s, instance: instance, interval: interval, expose: expose, next: c.now().Add(offset)}
}

// add stores a sample in the server's database and queues it, unless it is out of order or a repeat.
func (e *endpoint) add(metric string, at int64, v float64) (isAccepted bool) {
	s := e.server
	sample := &scrapedSample{metric: metric, instance: e.instance, time: at, value: v}
	if stored := s.scraped[sample.key()]; !e.sendsOld && len(stored) > 0 && at <= stored[len(stored)-1].time {
		return at == stored[len(stored)-1].time
	}
	s.scraped[sample.key()] = append(s.scraped[sample.key()], sample)
	to := &s.shards[hashOf(sample.key())%uint64(len(s.shards))]
	to.queue = append(to.queue, sample)
	return true
}

func (e *endpoint) scrapeOnce() {
	now := e.next.UnixMilli()
	exposed, up := e.expose(now), 1.0
	if e.fails {
		exposed, up = nil, 0
	}
	before := e.live
	e.live = nil
	for _, metric := range slices.Sorted(maps.Keys(exposed)) {
		v := float64(exposed[metric])
		if e.valueOf != nil {
			v = e.valueOf(metric, exposed[metric])
		}
		if isAccepted := e.add(metric, exposed[metric], v); isAccepted {
			e.live = append(e.live, metric)
		}
	}
	for _, metric := range before {
		if !slices.Contains(e.live, metric) && !slices.Contains(e.unmarked, metric) {
			e.add(metric, now, math.Float64frombits(value.StaleNaN))
		}
	}
	if e.isRule {
		return
	}
	e.add("up", now, up)
	if !e.noSize {
		e.add("scrape_samples_post_metric_relabeling", now, float64(len(exposed)))
	}
}

// end writes the stale markers of a target that has left discovery. They have the time of its first omitted scrape.
func (e *endpoint) end() {
	for _, metric := range append(e.live, "up", "scrape_samples_post_metric_relabeling") {
		e.add(metric, e.next.UnixMilli(), math.Float64frombits(value.StaleNaN))
	}
}

// scrapeEndpoints lets time pass. Each server runs on its own, so that it continues while the other one's request waits.
func (c *cluster) scrapeEndpoints(d time.Duration, endpoints ...*endpoint) {
	byServer := map[*scraper][]*endpoint{}
	for _, e := range endpoints {
		byServer[e.server] = append(byServer[e.server], e)
	}
	var running sync.WaitGroup
	for s, list := range byServer {
		running.Go(func() {
			for end := c.now().Add(d); !s.down && c.now().Before(end); time.Sleep(scrapeTick) {
				for _, e := range list {
					for ; !e.next.After(c.now()); e.next = e.next.Add(e.interval) {
						e.scrapeOnce()
					}
				}
				s.tick(c)
			}
		})
	}
	running.Wait()
}

var offsetVariants = flag.Int("offsets", 2, "number of different scrape offsets in the tests with endpoints")

func runWithOffsets(t *testing.T, name string, test func(c *cluster)) {
	for variant := range *offsetVariants {
		runFills(t, fmt.Sprint(name, "/", variant), 3, test)
	}
}

// expectOnlySamplesOf requires that the log has exactly the samples of an instance that a server has sent.
func (c *cluster) expectOnlySamplesOf(s *scraper, instance string) {
	c.Helper()
	logged := c.loggedSamples()
	for key, scraped := range s.scraped {
		var got, want []int64
		for _, sample := range scraped {
			if sample.taken != 0 {
				want = append(want, sample.time-began.UnixMilli())
			}
		}
		for _, sample := range logged[key] {
			got = append(got, sample.time-began.UnixMilli())
		}
		if strings.HasSuffix(key, "/"+instance) && !slices.Equal(got, want) {
			c.Fatalf("the log has %s at\n%v, want\n%v", key, got, want)
		}
	}
}

// newAPIServer returns a server's endpoints /metrics and /metrics/slis, which share one `up`.
func (c *cluster) newAPIServer(name string, shards int) []*endpoint {
	s := c.newScraper(name, 15*time.Second, 3, shards)
	return []*endpoint{
		c.newEndpoint(s, "api", 30*time.Second, func(now int64) map[string]int64 {
			return map[string]int64{"requests_total": now, "errors_total": now, "objects": now}
		}),
		c.newEndpoint(s, "api", 5*time.Second, func(now int64) map[string]int64 {
			return map[string]int64{"healthchecks_total": now, "healthcheck": now}
		}),
	}
}

func TestEndpointsThatShareUpAreStoredOnce(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for name, happen := range map[string]func(c *cluster, a, b []*endpoint){
		"a healthy pair":       func(*cluster, []*endpoint, []*endpoint) {},
		"an election":          func(c *cluster, _, _ []*endpoint) { c.elect(1) },
		"one endpoint is down": func(_ *cluster, a, b []*endpoint) { a[0].fails, b[0].fails = true, true },
		"b cannot reach one":   func(_ *cluster, _, b []*endpoint) { b[0].fails = true },
	} {
		for _, noSize := range []bool{false, true} {
			runWithOffsets(t, fmt.Sprint(name, ", no sizes ", noSize), func(c *cluster) {
				a, b := c.newAPIServer("a", 2), c.newAPIServer("b", 3)
				all := slices.Concat(a, b)
				for _, e := range all {
					e.noSize = noSize
				}
				c.scrapeEndpoints(10*time.Second, a...)
				c.scrapeEndpoints(2*time.Minute, all...)
				happen(c, a, b)
				c.scrapeEndpoints(time.Minute, all...)
				a[0].fails, b[0].fails = false, false
				c.scrapeEndpoints(2*time.Minute, all...)
				c.expectOnlySamplesOf(a[0].server, "api")
				c.expectSwitchovers(0)
				expect.Equal(c, "share of withheld samples", c.fillStatus().Withheld.Share, 0)
			})
		}
	}
}

func TestEndpointsThatShareUpContinueAfterAFailover(t *testing.T) {
	t.Parallel()
	runWithOffsets(t, "", func(c *cluster) {
		a, b := c.newAPIServer("a", 2), c.newAPIServer("b", 3)
		c.scrapeEndpoints(10*time.Second, a...)
		c.scrapeEndpoints(2*time.Minute, slices.Concat(a, b)...)
		c.scrapeEndpoints(2*time.Minute, b...)
		c.current("g", "b")
		for key, interval := range map[string]time.Duration{"objects/api": a[0].interval, "healthcheck/api": a[1].interval} {
			expect.Equal(c, key+" has a hole", c.longestDistance(key) > interval*3/2, false)
		}
	})
}

// longestDistance returns the longest time without a sample of a series in the log, from its first sample until now.
func (c *cluster) longestDistance(key string) time.Duration {
	c.Helper()
	samples := c.loggedSamples()[key]
	if len(samples) == 0 {
		c.Fatalf("the log has no sample of %s", key)
	}
	const inTransit = time.Second
	longest := c.now().Sub(time.UnixMilli(samples[len(samples)-1].time)) - inTransit
	for ; len(samples) > 1; samples = samples[1:] {
		longest = max(longest, time.Duration(samples[1].time-samples[0].time)*time.Millisecond)
	}
	return longest
}

func TestEndpointInTheMiddleOfAnotherOnesInterval(t *testing.T) {
	t.Parallel()
	runFills(t, "", 1, func(c *cluster) {
		a, b := c.newAPIServer("a", 1), c.newAPIServer("b", 1)
		all := slices.Concat(a, b)
		for i, ms := range []time.Duration{44_241, 39_485, 39_996, 37_399} {
			all[i].next = c.now().Add(ms * time.Millisecond)
		}
		c.scrapeEndpoints(15*time.Second, a...)
		c.scrapeEndpoints(90*time.Second, all...)
		c.expectOnlySamplesOf(a[0].server, "api")
	})
}

// A distance of 3 s could also be the offset between two endpoints, but here it is the interval.
func TestFastTargetThatTheStandbyDiscoversFirstIsFilled(t *testing.T) {
	t.Parallel()
	const interval = 3 * time.Second
	expose := func(now int64) map[string]int64 { return map[string]int64{"work_total": now} }
	for lead := 2; lead <= 4; lead++ {
		runFills(t, fmt.Sprint(lead, " scrapes"), 1, func(c *cluster) {
			a, b := c.newScraper("a", interval, 2, 1), c.newScraper("b", interval, 2, 1)
			all := []*endpoint{c.newEndpoint(a, "old", interval, expose), c.newEndpoint(b, "old", interval, expose)}
			c.scrapeEndpoints(10*time.Second, all[0])
			c.scrapeEndpoints(time.Minute, all...)
			ofA, ofB := c.newEndpoint(a, "new", interval, expose), c.newEndpoint(b, "new", interval, expose)
			first := ofB.next
			ofA.next = first.Add(time.Duration(lead)*interval - time.Second)
			c.scrapeEndpoints(time.Minute, append(all, ofA, ofB)...)
			expect.Equal(c, "first stored scrape", c.loggedSamples()["work_total/new"][0].time, first.UnixMilli())
			expect.Equal(c, "longest distance", c.longestDistance("work_total/new"), interval)
		})
	}
}

// Until the shared `up` is recognized, a's scrapes of the fast endpoint seem to lack the buckets of the slow one.
func TestEndpointsThatShareUpDoNotDelayASwitchover(t *testing.T) {
	t.Parallel()
	runFills(t, "", 1, func(c *cluster) {
		a, b := c.newAPIServer("a", 4), c.newAPIServer("b", 4)
		all := slices.Concat(a, b)
		for i, ms := range []time.Duration{61_068, 36_334, 37_287, 38_515} {
			all[i].next = c.now().Add(ms * time.Millisecond)
		}
		expose := func(now int64) map[string]int64 {
			return map[string]int64{"a_bucket": now, "b_bucket": now, "c_bucket": now, "d_bucket": now, "e_bucket": now}
		}
		a[0].expose, b[0].expose = expose, expose
		lacked := c.newEndpoint(a[0].server, "node", 5*time.Second, expose)
		all = append(all, lacked, c.newEndpoint(b[0].server, "node", 5*time.Second, expose))
		c.scrapeEndpoints(10*time.Second, lacked)
		c.scrapeEndpoints(2*time.Minute, all...)
		lacked.fails = true
		c.scrapeEndpoints(2*time.Minute, all...)
		c.current("g", "b")
	})
}
