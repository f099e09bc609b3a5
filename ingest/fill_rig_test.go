package ingest_test

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
)

// runFills is run for a cluster with fills.
func runFills(t *testing.T, name string, nodes int, test func(c *cluster), change ...func(*ingest.Options)) {
	t.Helper()
	runCase(t, name, nodes, test, append([]func(*ingest.Options){func(o *ingest.Options) { o.Policy.Fill = true }}, change...)...)
}

// scraper is a fake Prometheus server with targets that can fail. As the real one, it scrapes each target at an offset
// of its own, writes `up` and stale markers, spreads its series over shards, and sends a shard's samples after a while.
type scraper struct {
	name     string
	interval time.Duration
	deadline time.Duration // how long a shard lets a request fill
	clock    time.Duration // how far its clock is ahead
	protocol wire.Protocol
	byLabels bool     // a replica label names the source, and not the URL
	byTarget bool     // all series of a target are in one shard
	joins    bool     // it puts the samples of a series into one entry of the request, as agents do
	labels   []string // more labels of all series, as names and values in turn; the names sort behind "job"
	metrics  []string // the series of a target besides `up`; "native" is a histogram
	weight   int
	via      int
	// firstInstance is the number of its first target.
	firstInstance int
	// lacksLabels lists the labels of its target that a metric does not have.
	lacksLabels map[string][]string

	targets []scrapeTarget
	shards  []shard
	down    bool // scrapes and sends nothing
	cut     bool // scrapes, but cannot send

	scraped map[string][]*scrapedSample // its database, by series
}

type scrapeTarget struct {
	next    time.Time // true time of the next scrape
	fails   bool      // the server cannot reach it
	unknown bool      // the server's discovery does not have it
	hasUp   bool      // `up` has no stale marker yet
	series  []string  // the metrics of the last good scrape
}

type shard struct {
	queue    []*scrapedSample
	inFlight int // so many samples of the queue are in a request that must be sent again
	due      time.Time
	isStuck  bool
}

type scrapedSample struct {
	metric, instance string
	time             int64
	value            float64
	taken            int64 // true time of the 2xx response; 0: none
	status           int   // of that response
}

func (s *scrapedSample) key() string { return s.metric + "/" + s.instance }

func isBad(metric string, v float64) bool { return value.IsStaleNaN(v) || metric == "up" && v == 0 }

func hashOf(texts ...string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(strings.Join(texts, "/"))) // a hash never fails
	return h.Sum64() * 0x9e3779b97f4a7c15 >> 16
}

func (c *cluster) newScraper(name string, interval time.Duration, targets, shards int) *scraper {
	s := &scraper{
		name: name, interval: interval, deadline: min(5*time.Second, interval/4), protocol: wire.V1,
		metrics: []string{"bucket1", "bucket2", "native"}, shards: make([]shard, shards), scraped: map[string][]*scrapedSample{},
	}
	for i := range targets {
		offset := time.Duration(hashOf(name, fmt.Sprint(i), path.Base(c.Name()))%uint64(interval.Milliseconds())) * time.Millisecond
		s.targets = append(s.targets, scrapeTarget{next: c.now().Add(offset)})
	}
	return s
}

// newScrapers returns a pair with default settings, of which a is current.
func (c *cluster) newScrapers() (a, b *scraper) {
	a, b = c.newScraper("a", 15*time.Second, 8, 2), c.newScraper("b", 15*time.Second, 8, 3)
	c.scrape(20*time.Second, a)
	b.down = true
	c.scrape(scrapeTick, a, b)
	b.down = false
	return a, b
}

const scrapeTick = 250 * time.Millisecond

// scrape lets time pass, while the servers scrape and send.
func (c *cluster) scrape(d time.Duration, servers ...*scraper) {
	for end := c.now().Add(d); c.now().Before(end); {
		pass(scrapeTick)
		for _, s := range servers {
			s.tick(c)
		}
	}
}

// tick makes the scrapes and sends the requests that are due.
func (s *scraper) tick(c *cluster) {
	for i := range s.targets {
		for t := &s.targets[i]; !t.next.After(c.now()); t.next = t.next.Add(s.interval) {
			s.scrapeTarget(t, fmt.Sprint("t", s.firstInstance+i))
		}
	}
	for i := range s.shards {
		s.sendShard(c, &s.shards[i])
	}
}

func (s *scraper) scrapeTarget(t *scrapeTarget, instance string) {
	if s.down {
		return
	}
	add := func(metric string, v float64) {
		sample := &scrapedSample{metric: metric, instance: instance, time: t.next.Add(s.clock).UnixMilli(), value: v}
		s.scraped[sample.key()] = append(s.scraped[sample.key()], sample)
		to := &s.shards[hashOf(sample.key())%uint64(len(s.shards))]
		if s.byTarget {
			to = &s.shards[hashOf(instance)%uint64(len(s.shards))]
		}
		to.queue = append(to.queue, sample)
	}
	stale, before := math.Float64frombits(value.StaleNaN), t.series
	if t.series = s.metrics; t.fails || t.unknown {
		t.series = nil
	}
	for _, metric := range t.series {
		add(metric, float64(t.next.UnixMilli()))
	}
	for _, metric := range before {
		if !slices.Contains(t.series, metric) {
			add(metric, stale)
		}
	}
	switch {
	case t.unknown && t.hasUp:
		add("up", stale)
	case t.unknown:
	case t.fails:
		add("up", 0)
	default:
		add("up", 1)
	}
	t.hasUp = !t.unknown
}

// stop ends the server. It loses what it has not sent, and writes no stale markers for its last scrapes.
func (s *scraper) stop() {
	s.down = true
	clear(s.shards)
	for i := range s.targets {
		s.targets[i].series, s.targets[i].hasUp = nil, false
	}
}

func (s *scraper) sendShard(c *cluster, sh *shard) {
	const samplesPerSend = 40
	n := c.nodes[s.via]
	if s.down || s.cut || sh.isStuck || n.down.Load() || len(sh.queue) == 0 {
		return
	}
	if sh.inFlight == 0 && len(sh.queue) < samplesPerSend && c.now().Before(sh.due) {
		return
	}
	sh.inFlight = cmp.Or(sh.inFlight, min(len(sh.queue), samplesPerSend))
	url := fmt.Sprint("highlander_group=g&highlander_weight=", s.weight)
	if !s.byLabels {
		url += "&highlander_source=" + s.name
	}
	w := n.post(s.encode(c, sh.queue[:sh.inFlight]), query(url), as(s.protocol))
	if w.Code >= 300 {
		if w.Code != 503 {
			c.Errorf("%s: status %d: %s", s.name, w.Code, w.Body)
		}
		return
	}
	for _, sample := range sh.queue[:sh.inFlight] {
		sample.taken = c.now().UnixMilli()
		sample.status = w.Code
	}
	sh.queue, sh.inFlight, sh.due = sh.queue[sh.inFlight:], 0, c.now().Add(s.deadline)
}

func (s *scraper) encode(c *cluster, samples []*scrapedSample) []byte {
	symbols, v1, v2, entries := writev2.NewSymbolTable(), prompb.WriteRequest{}, writev2.Request{}, map[string]int{}
	for _, sample := range samples {
		at, known := entries[sample.key()]
		if !known || !s.joins {
			labels := []string{"__name__", sample.metric}
			if s.byLabels {
				labels = append(labels, "__replica__", s.name)
			}
			labels = append(append(labels, "instance", sample.instance, "job", "job-"+sample.instance), s.labels...)
			for _, name := range s.lacksLabels[sample.metric] {
				i := slices.Index(labels, name)
				labels = slices.Delete(labels, i, i+2)
			}
			at, entries[sample.key()] = len(v1.Timeseries), len(v1.Timeseries)
			v1.Timeseries = append(v1.Timeseries, prompb.TimeSeries{Labels: series(time.Time{}, labels...).Labels})
			v2.Timeseries = append(v2.Timeseries, writev2.TimeSeries{LabelsRefs: seriesV2(&symbols, time.Time{}, labels...).LabelsRefs})
		}
		one, two := &v1.Timeseries[at], &v2.Timeseries[at]
		if sample.metric == "native" {
			one.Histograms = append(one.Histograms, prompb.Histogram{Sum: sample.value, Timestamp: sample.time})
			two.Histograms = append(two.Histograms, writev2.Histogram{Sum: sample.value, Timestamp: sample.time})
			continue
		}
		one.Samples = append(one.Samples, prompb.Sample{Value: sample.value, Timestamp: sample.time})
		two.Samples = append(two.Samples, writev2.Sample{Value: sample.value, Timestamp: sample.time})
	}
	if v2.Symbols = symbols.Symbols(); s.protocol == wire.V2 {
		return encode(c, &v2)
	}
	return encode(c, &v1)
}

// loggedSample is a sample in the log.
type loggedSample struct {
	time  int64
	value float64
	batch *fsm.Batch
}

// loggedSamples returns the samples of the log by series, in the order of the log.
func (c *cluster) loggedSamples() map[string][]loggedSample {
	c.Helper()
	logged := map[string][]loggedSample{}
	for _, s := range c.stored() {
		key := s.label("__name__") + "/" + s.label("instance")
		for _, sample := range s.Samples {
			logged[key] = append(logged[key], loggedSample{sample.Timestamp, sample.Value, &s.Batch})
		}
		for _, h := range s.Histograms {
			logged[key] = append(logged[key], loggedSample{h.Timestamp, h.Sum, &s.Batch})
		}
	}
	return logged
}

// filled returns how many samples are fills. It compares the counters with the log.
func (c *cluster) filled() (samples uint64) {
	c.Helper()
	var accepted, counted uint64
	for _, b := range c.batches() {
		if accepted += b.Counts.Samples(); b.Flags&fsm.FlagFill != 0 {
			samples += b.Counts.Samples()
			if b.Counts.Samples() != uint64(b.Counts.Series) {
				c.Errorf("a fill has %d samples of %d series", b.Counts.Samples(), b.Counts.Series)
			}
		}
	}
	g := c.group("g")
	for _, s := range g.Sources {
		counted += s.Filled
	}
	if counted != samples || g.Samples.Accepted != accepted {
		c.Errorf("the log has %d samples with %d fills; the counters say %d and %d", accepted, samples, g.Samples.Accepted, counted)
	}
	return samples
}

// judgement compares the log with the databases of the servers.
type judgement struct {
	*cluster
	servers     []*scraper
	interval    int64
	switchovers []fsm.PastSwitchover
	logged      map[string][]loggedSample

	holes, falseSamples []string
}

// judge fails the test if a sample is out of order or too dense, or a counter falls. It returns the holes that a server
// could have filled, and the stale markers and `up` = 0 that another server contradicts. A standby's sample counts only
// if it came before the next scrape in the log: afterwards it would be out of order.
func (c *cluster) judge(servers ...*scraper) (holes, falseSamples []string) {
	c.Helper()
	j := judgement{cluster: c, servers: servers, interval: servers[0].interval.Milliseconds(), switchovers: c.group("g").History}
	logged, keys := c.loggedSamples(), map[string]bool{}
	j.logged = logged
	for _, s := range servers {
		for key := range s.scraped {
			keys[key] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		j.judgeSeries(key, logged[key])
	}
	c.filled()
	return j.holes, j.falseSamples
}

func (j *judgement) judgeSeries(key string, logged []loggedSample) {
	j.Helper()
	metric, _, _ := strings.Cut(key, "/")
	good := loggedSample{time: began.UnixMilli() + 2*j.interval + 20_000} // the group begins without its standby
	for i, s := range logged {
		if i > 0 && s.time <= logged[i-1].time {
			j.Fatalf("%s: %s after %s", key, j.describe(s), j.describe(logged[i-1]))
		}
		if isBad(metric, s.value) {
			j.judgeBad(key, s)
			continue
		}
		if good.batch != nil && s.value < good.value {
			j.Fatalf("%s: the counter falls from %s to %s", key, j.describe(good), j.describe(s))
		}
		if good.batch != nil && s.time-good.time < j.interval*4/10 && j.epochOf(s) == j.epochOf(good) {
			j.Fatalf("%s: %s and %s stand for one scrape", key, j.describe(good), j.describe(s))
		}
		j.judgeGap(key, good.time, s.time, logged)
		good = s
	}
	j.judgeGap(key, good.time, j.now().UnixMilli()-2*j.interval-60_000, logged)
}

// epochOf returns the epoch to which a sample belongs. A fill from before a switchover may be written after it.
func (j *judgement) epochOf(s loggedSample) uint64 {
	for _, change := range j.switchovers {
		if change.Epoch == s.batch.Epoch && s.batch.Flags&fsm.FlagFill != 0 && s.time <= change.At+guard.Milliseconds() {
			return change.Epoch - 1
		}
	}
	return s.batch.Epoch
}

func (j *judgement) describe(s loggedSample) string {
	return fmt.Sprintf("%v at %d ms of %s (epoch %d, flags %d, written at %d)",
		s.value, s.time-began.UnixMilli(), s.batch.Source, s.batch.Epoch, s.batch.Flags, s.batch.Time-began.UnixMilli())
}

// judgeGap looks for good samples that belong between two in the log.
func (j *judgement) judgeGap(key string, from, until int64, logged []loggedSample) {
	room := j.interval/2 + guard.Milliseconds()
	if until-from <= j.interval+room {
		return
	}
	for _, server := range j.servers {
		for _, s := range server.scraped[key] {
			if isBad(s.metric, s.value) || s.taken == 0 || s.time <= from+room || s.time >= until-room {
				continue
			}
			at, _ := slices.BinarySearchFunc(logged, s.time, func(l loggedSample, t int64) int { return cmp.Compare(l.time, t) })
			isLate := j.isLate(server, s, logged) || j.isLate(server, s, j.logged["up/"+s.instance])
			isCovered := at > 0 && s.time-logged[at-1].time <= room || at < len(logged) && logged[at].time-s.time <= room
			if !isLate && !isCovered {
				j.holes = append(j.holes, fmt.Sprintf("%s: nothing from %d to %d ms, though %s has %d, taken at %d", key,
					from-began.UnixMilli(), until-began.UnixMilli(), server.name, s.time-began.UnixMilli(), s.taken-began.UnixMilli()))
			}
		}
	}
}

// isLate says whether a part of a sample's scrape came after the next sample of a series in the log. A scrape is filled
// whole or not at all.
func (j *judgement) isLate(server *scraper, s *scrapedSample, logged []loggedSample) bool {
	at, _ := slices.BinarySearchFunc(logged, s.time+1, func(l loggedSample, t int64) int { return cmp.Compare(l.time, t) })
	taken := server.takenWhole(s)
	return taken == math.MaxInt64 || at < len(logged) && taken >= logged[at].time-guard.Milliseconds()
}

// takenWhole returns when the last part of a sample's scrape got its 2xx, or the end of time.
func (s *scraper) takenWhole(of *scrapedSample) (taken int64) {
	for _, metric := range append([]string{"up"}, s.metrics...) {
		for _, sample := range s.scraped[metric+"/"+of.instance] {
			if sample.time == of.time {
				taken = max(taken, cmp.Or(sample.taken, math.MaxInt64))
			}
		}
	}
	return taken
}

// judgeBad looks for a server that scraped a series well before and after a bad sample, and had said so in time.
func (j *judgement) judgeBad(key string, bad loggedSample) {
	for _, change := range j.switchovers {
		if bad.batch.Epoch == change.Epoch && bad.time < change.At+2*j.interval {
			return // the standby of the new epoch has not sent the series yet
		}
	}
	for _, server := range j.servers {
		own := server.scraped[key]
		at, _ := slices.BinarySearchFunc(own, bad.time, func(s *scrapedSample, t int64) int { return cmp.Compare(s.time, t) })
		if at == 0 || at == len(own) || own[at].time-own[at-1].time > j.interval {
			continue
		}
		isGood := func(s *scrapedSample) bool { return !isBad(s.metric, s.value) && s.taken != 0 }
		hasWaited := bad.batch.Flags&fsm.FlagFill != 0 || bad.batch.Time > bad.time+j.interval
		if hasWaited && server.takenWhole(own[at]) >= bad.batch.Time-guard.Milliseconds() {
			continue // this server had fallen behind, and the bad sample was all that anybody knew
		}
		if isGood(own[at-1]) && isGood(own[at]) && server.takenWhole(own[at-1]) < bad.time-guard.Milliseconds() {
			j.falseSamples = append(j.falseSamples, fmt.Sprintf("%s: %s, while %s scraped well", key, j.describe(bad), server.name))
		}
	}
}

// expectWhole requires that the log has neither holes nor false samples.
func (c *cluster) expectWhole(servers ...*scraper) {
	c.Helper()
	holes, falseSamples := c.judge(servers...)
	if all := append(holes, falseSamples...); len(all) > 0 {
		for _, h := range c.group("g").History {
			c.Logf("%d ms: %s becomes current: %s", h.At-began.UnixMilli(), h.To, h.Reason)
		}
		c.Errorf("%d holes and %d false samples:\n%s", len(holes), len(falseSamples), strings.Join(all[:min(len(all), 6)], "\n"))
	}
}
