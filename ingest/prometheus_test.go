package ingest_test

import (
	"fmt"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
)

// server is a fake Prometheus server. Each of its series is a counter that grows with the true time, so all servers of a group scrape the
// same values.
type server struct {
	name     string
	series   int
	shards   int
	interval time.Duration
	phase    time.Duration   // when it scrapes within an interval
	clock    time.Duration   // how far its clock is ahead
	lags     []time.Duration // by shard, how late it sends
	hidden   map[int]bool    // numbers of the series that it does not scrape
	wild     time.Duration   // if not zero, each request has one more series whose time is so far ahead
	via      int             // number of the node to which it sends
	weight   int
	byLabels bool // labels name the source, and not the URL

	dead    bool // sends and scrapes nothing
	cut     bool // scrapes, but cannot send
	scraped time.Time
	queues  [][]sending
	took    map[string][]int64 // times that were answered 2xx, by series
}

type sending struct {
	due    time.Time
	series []prompb.TimeSeries
}

func newServer(name string, phase time.Duration) *server {
	return &server{name: name, series: 4, shards: 2, interval: 5 * time.Second, phase: phase, took: make(map[string][]int64)}
}

// newPair returns two servers that scrape two seconds apart.
func newPair() (a, b *server) { return newServer("a", 0), newServer("b", 2*time.Second) }

// newFastServer returns a server that scrapes and sends once a second.
func newFastServer(name string, series, weight int) server {
	s := newServer(name, 0)
	s.interval, s.shards, s.series, s.weight = time.Second, 1, series, weight
	return *s
}

// newSlowServer returns a server that scrapes once a minute, as Prometheus does by default.
func (c *cluster) newSlowServer(name string, phase time.Duration) *server {
	s := newServer(name, phase)
	s.interval, s.shards, s.scraped = time.Minute, 1, c.now()
	return s
}

// runWithMetadata is run for some minutes. After each minute one source sends its metadata, even if its server scrapes nothing.
func (c *cluster) runWithMetadata(minutes int, source string, servers ...*server) {
	for range minutes {
		c.run(time.Minute, servers...)
		c.leading().post(metadataV1(c, "m"), by("g", source))
	}
}

// step scrapes if a scrape is due, and sends the waiting requests.
func (s *server) step(c *cluster) {
	now := c.now()
	if s.dead {
		return
	}
	if s.queues == nil {
		s.queues = make([][]sending, s.shards)
	}
	if at := now.Add(-s.phase).Truncate(s.interval).Add(s.phase); at.After(s.scraped) {
		s.scraped = at
		s.scrape(at)
	}
	if s.cut {
		return
	}
	for i := range s.queues {
		for len(s.queues[i]) > 0 && !s.queues[i][0].due.After(now) {
			if !s.send(c, s.queues[i][0].series) {
				break // the request is sent again later
			}
			s.queues[i] = s.queues[i][1:]
		}
	}
}

func (s *server) scrape(at time.Time) {
	one := func(name string, value int64, at time.Time) prompb.TimeSeries {
		ts := series(at, "__name__", "m", "s", name)
		ts.Samples[0].Value = float64(value)
		if s.byLabels {
			ts.Labels = append(ts.Labels, prompb.Label{Name: "__replica__", Value: s.name})
		}
		return ts
	}
	for shard := range s.queues {
		var list []prompb.TimeSeries
		for i := shard; i < s.series; i += s.shards {
			if !s.hidden[i] {
				list = append(list, one(fmt.Sprint(i), at.UnixMilli(), at.Add(s.clock)))
			}
		}
		if s.wild != 0 {
			list = append(list, one("wild", 0, at.Add(s.wild)))
		}
		due := at
		if shard < len(s.lags) {
			due = due.Add(s.lags[shard])
		}
		if len(list) > 0 {
			s.queues[shard] = append(s.queues[shard], sending{due, list})
		}
	}
}

// send sends a request, and says whether the answer was 2xx.
func (s *server) send(c *cluster, list []prompb.TimeSeries) bool {
	n, url := c.nodes[s.via], fmt.Sprint("highlander_group=g&highlander_weight=", s.weight)
	if n.down.Load() {
		return false
	}
	if !s.byLabels {
		url += "&highlander_source=" + s.name
	}
	w := n.post(bodyV1(c, list...), query(url))
	if w.Code >= 300 {
		if w.Code != 503 {
			c.Errorf("%s: status %d: %s", s.name, w.Code, w.Body)
		}
		return false
	}
	for _, ts := range list {
		s.took[ts.Labels[1].Value] = append(s.took[ts.Labels[1].Value], ts.Samples[0].Timestamp)
	}
	return true
}

// kill ends the server. Samples that it has not sent are lost.
func (s *server) kill() { s.dead, s.queues = true, nil }

// run lets time pass, while the servers scrape and send.
func (c *cluster) run(d time.Duration, servers ...*server) {
	const step = 250 * time.Millisecond
	for end := c.now().Add(d); c.now().Before(end); {
		pass(step)
		for _, s := range servers {
			s.step(c)
		}
	}
}

// delivered is one sample as it goes to the destination.
type delivered struct {
	at     int64
	value  float64
	source string
}

func (c *cluster) delivered() map[string][]delivered {
	c.Helper()
	list := make(map[string][]delivered)
	for _, s := range c.stored() {
		name := s.label("s")
		if s.Group.Name != "g" || name == "wild" {
			continue
		}
		for _, sample := range s.Samples {
			list[name] = append(list[name], delivered{sample.Timestamp, sample.Value, s.Source})
		}
	}
	return list
}

// check checks every series at the destination. No timestamp comes twice, timestamps grow, and no counter decreases. No sample is missing
// that the present source of the series was told to be accepted. It returns the largest gap.
func (c *cluster) check(servers ...*server) (largest time.Duration) {
	c.Helper()
	took, gapMax := make(map[string]*server), servers[0].interval+guard
	for _, s := range servers {
		took[s.name] = s
	}
	for name, list := range c.delivered() {
		for i := 1; i < len(list); i++ {
			before, now := list[i-1], list[i]
			gap := time.Duration(now.at-before.at) * time.Millisecond
			switch {
			case now.at <= before.at:
				c.Fatalf("series %s: %d of %s after %d of %s", name, now.at, now.source, before.at, before.source)
			case now.value < before.value:
				c.Fatalf("series %s: the counter falls by %v between %s and %s", name, before.value-now.value, before.source, now.source)
			case gap > gapMax:
				for _, at := range took[now.source].took[name] {
					if at > before.at+500 && at < now.at {
						c.Fatalf("series %s: nothing between %d of %s and %d of %s (%v), though %d was taken",
							name, before.at, before.source, now.at, now.source, gap, at)
					}
				}
			}
			largest = max(largest, gap)
		}
	}
	c.group("g") // requires that the group's counters balance
	return largest
}

// checkNoGap is check, and allows no gap at all.
func (c *cluster) checkNoGap(servers ...*server) {
	c.Helper()
	if gap := c.check(servers...); gap > servers[0].interval+guard {
		c.Errorf("the largest gap is %v", gap)
	}
}

// failsOver requires that b continues without a gap when a ends.
func (c *cluster) failsOver(a, b *server) {
	c.Helper()
	a.kill()
	c.run(time.Minute, a, b)
	c.current("g", "b")
	c.expectSwitchovers(1)
	c.checkNoGap(a, b)
}

// checkCounted requires that no sample is counted twice, although several leaders may have counted it.
func (c *cluster) checkCounted(servers ...*server) {
	c.Helper()
	answered, deduplicated := 0, uint64(0)
	for _, s := range servers {
		for _, times := range s.took {
			answered += len(times)
		}
	}
	g := c.group("g")
	for _, change := range g.History {
		deduplicated += change.Deduplicated
	}
	if int(g.Samples.Received) > answered || g.Samples.Deduplicated != deduplicated || g.Samples.Duplicate > 0 {
		c.Errorf("%d samples were taken, and %d deduplicated: %+v", answered, deduplicated, g.Samples)
	}
}

// checkHistory compares the figures of the only switchover with the log. They may be too small if a leader has died, but never too large.
func (c *cluster) checkHistory(to string) {
	c.Helper()
	h := c.group("g").History
	last := h[len(h)-1]
	if len(h) != 2 || last.To != to {
		c.Fatalf("history: %+v", h)
	}
	backfilled, gap := uint64(0), int64(0)
	for _, b := range c.batches() {
		if b.Flags&fsm.FlagBackfill != 0 {
			backfilled += b.Counts.Samples()
		}
	}
	for _, list := range c.delivered() {
		for i := 1; i < len(list); i++ {
			if list[i-1].source != to && list[i].source == to {
				gap = max(gap, list[i].at-list[i-1].at)
			}
		}
	}
	if last.Backfilled > backfilled || last.LargestGap > gap {
		c.Errorf("%d backfilled samples are in the log, the largest gap is %d ms; the history tells %+v", backfilled, gap, last)
	}
}
