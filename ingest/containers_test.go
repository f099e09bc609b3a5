package ingest_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/test/expect"
)

// kubelet is a cAdvisor that a pair scrapes every 10 s. It measures each container every 11 to 19 s.
type kubelet struct {
	*cluster
	a, b       *endpoint
	containers []int
}

func (c *cluster) newKubelet() *kubelet {
	k := &kubelet{cluster: c, containers: []int{0, 1, 2, 3, 4, 5}}
	a, b := c.newScraper("a", 15*time.Second, 2, 2), c.newScraper("b", 15*time.Second, 2, 3)
	k.a = c.newEndpoint(a, "kubelet", 10*time.Second, k.expose)
	k.b = c.newEndpoint(b, "kubelet", 10*time.Second, k.expose)
	c.scrapeEndpoints(10*time.Second, k.a)
	k.run(90 * time.Second)
	return k
}

func (k *kubelet) expose(now int64) map[string]int64 {
	times := map[string]int64{"machine_cores": now}
	for _, id := range k.containers {
		step := int64(11_003 + 997*id)
		times[fmt.Sprintf("container%d_cpu_total", id)] = now - (now-began.UnixMilli()+100_000)%step
		times[fmt.Sprintf("container%d_start", id)] = now
	}
	return times
}

func (k *kubelet) run(d time.Duration) { k.scrapeEndpoints(d, k.a, k.b) }

func (k *kubelet) failFor(d time.Duration, endpoints ...*endpoint) {
	for _, e := range endpoints {
		e.fails = true
	}
	k.run(d)
	for _, e := range endpoints {
		e.fails = false
	}
}

// valueAt returns what a query at a time sees of a series, or NaN.
func valueAt(samples []loggedSample, at int64) float64 {
	for _, s := range slices.Backward(samples) {
		if s.time <= at {
			return s.value
		}
	}
	return math.NaN()
}

// shows reports whether a query at the server itself sees a recent value of a series.
func (e *endpoint) shows(key string, at int64) bool {
	for _, s := range slices.Backward(e.server.scraped[key]) {
		if s.time <= at {
			return !math.IsNaN(s.value) && (!e.server.down || s.taken != 0)
		}
	}
	return false
}

// expectContainers checks the log since a time. While `up` is 1, each running container that a server shows must be
// visible, and containers that are gone must have ended.
func (k *kubelet) expectContainers(since time.Time) {
	k.Helper()
	logged := k.loggedSamples()
	running := k.expose(k.now().UnixMilli())
	for key, samples := range logged {
		for i := 1; i < len(samples); i++ {
			expect.Equal(k, key+" is in order", samples[i].time > samples[i-1].time, true)
		}
		if !strings.HasSuffix(key, "_cpu_total/kubelet") {
			continue
		}
		if running[strings.TrimSuffix(key, "/kubelet")] == 0 {
			expect.Equal(k, key+" has ended", value.IsStaleNaN(samples[len(samples)-1].value), true)
			continue
		}
		for at := max(since.UnixMilli(), samples[0].time); at < k.now().UnixMilli()-30_000; at += 1000 {
			isShown := k.a.shows(key, at) && !k.a.server.down || k.b.shows(key, at) && !k.b.server.down
			if isShown && valueAt(logged["up/kubelet"], at) == 1 && math.IsNaN(valueAt(samples, at)) {
				k.Fatalf("%s is absent at %d ms:\n%s%s", key, at-began.UnixMilli(), k.tell(key, at), k.tell("up/kubelet", at))
			}
		}
	}
}

// tell lists the samples of a series around a time, at the servers and in the log.
func (k *kubelet) tell(key string, at int64) (text string) {
	start := began.UnixMilli()
	isNear := func(ms int64) bool { return max(ms-at, at-ms) < 35_000 }
	for _, server := range []*scraper{k.a.server, k.b.server} {
		text += key + " at " + server.name + ":"
		for _, s := range server.scraped[key] {
			if isNear(s.time) {
				text += fmt.Sprintf(" %d=%v (sent %d)", s.time-start, min(s.value, 1), max(0, s.taken-start))
			}
		}
		text += "\n"
	}
	text += key + " in the log:"
	for _, s := range k.loggedSamples()[key] {
		if isNear(s.time) {
			text += fmt.Sprintf(" %d=%v (%s, %d)", s.time-start, min(s.value, 1), s.batch.Source, s.batch.Time-start)
		}
	}
	return text + "\n"
}

func TestContainersStayVisibleWhileOneServerReachesTheKubelet(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	const s = time.Second
	during := func(second func(k *kubelet)) func(*kubelet) {
		return func(k *kubelet) {
			k.failFor(25*s, k.a)
			second(k)
			k.failFor(20*s, k.a)
		}
	}
	churn := func(k *kubelet) {
		k.containers = k.containers[2:]
		k.failFor(10*s, k.a)
		k.containers = append(k.containers, 6)
	}
	for name, story := range map[string]struct {
		happen    func(k *kubelet)
		mayBeDown bool
	}{
		"one failed scrape": {happen: func(k *kubelet) { k.failFor(10*s, k.a) }},
		"its up = 0 is late": {happen: func(k *kubelet) {
			ofUp := &k.a.server.shards[hashOf("up/kubelet")%2]
			ofUp.isStuck = true
			k.failFor(10*s, k.a)
			k.run(15 * s)
			ofUp.isStuck = false
		}},
		"until b takes over":       {happen: func(k *kubelet) { k.failFor(150*s, k.a) }},
		"containers end and start": {happen: during(churn)},
		"that, and an election":    {happen: during(func(k *kubelet) { churn(k); k.elect(1) })},
		"b is promoted":            {happen: during(func(k *kubelet) { k.promote("b") })},
		"a dies":                   {happen: during(func(k *kubelet) { k.a.server.stop() })},
		"b dies":                   {happen: during(func(k *kubelet) { k.b.server.stop() }), mayBeDown: true},
		"b fails too":              {happen: during(func(k *kubelet) { k.failFor(20*s, k.a, k.b) }), mayBeDown: true},
		"b fails next":             {happen: func(k *kubelet) { k.failFor(40*s, k.a); k.failFor(10*s, k.b) }, mayBeDown: true},
		"both fail":                {happen: func(k *kubelet) { k.failFor(30*s, k.a, k.b) }, mayBeDown: true},
	} {
		runWithOffsets(t, name, func(c *cluster) {
			k := c.newKubelet()
			since := c.now()
			story.happen(k)
			k.run(2 * time.Minute)
			k.expectContainers(since)
			for _, up := range c.loggedSamples()["up/kubelet"] {
				if up.value == 0 && !story.mayBeDown {
					c.Fatalf("up is 0:\n%s", k.tell("up/kubelet", up.time))
				}
			}
		})
	}
}

func TestContainersEndWhenTheKubeletIsDown(t *testing.T) {
	t.Parallel()
	for _, onlyA := range []time.Duration{0, 40 * time.Second} {
		runWithOffsets(t, fmt.Sprint("a fails ", onlyA, " earlier"), func(c *cluster) {
			k := c.newKubelet()
			k.failFor(onlyA, k.a)
			k.failFor(time.Minute, k.a, k.b)
			k.containers = nil
			k.expectContainers(c.now())
		})
	}
}

func TestHealthyPairStoresOnlyTheContainersOfTheCurrentSource(t *testing.T) {
	t.Parallel()
	runWithOffsets(t, "", func(c *cluster) {
		k := c.newKubelet()
		k.containers = append(k.containers[2:], 6)
		k.run(2 * time.Minute)
		c.expectOnlySamplesOf(k.a.server, "kubelet")
	})
}

func TestContainerThatIsFirstMeasuredAtTheTimeOfAScrape(t *testing.T) {
	t.Parallel()
	runWithOffsets(t, "", func(c *cluster) {
		k := c.newKubelet()
		k.containers = append(k.containers, 6)
		first := k.a.next.UnixMilli()
		k.a.expose = func(now int64) map[string]int64 {
			times := k.expose(now)
			times["container6_cpu_total"] = max(times["container6_cpu_total"], first)
			return times
		}
		k.run(time.Minute)
		since := c.now()
		k.failFor(30*time.Second, k.a)
		k.run(time.Minute)
		k.expectContainers(since)
	})
}

func TestKubeletIsDeletedWhileOnlyTheStandbyReachesIt(t *testing.T) {
	t.Parallel()
	runWithOffsets(t, "", func(c *cluster) {
		k := c.newKubelet()
		since := c.now()
		k.failFor(40*time.Second, k.a)
		deleted := c.now().UnixMilli()
		nothing := func(int64) map[string]int64 { return nil }
		otherOfA := c.newEndpoint(k.a.server, "other", 10*time.Second, nothing)
		otherOfB := c.newEndpoint(k.b.server, "other", 10*time.Second, nothing)
		c.scrapeEndpoints(20*time.Second, otherOfA, otherOfB)
		k.a.end()
		k.b.end()
		c.scrapeEndpoints(2*time.Minute, otherOfA, otherOfB)

		k.expectContainers(since)
		k.containers = nil
		k.expectContainers(since)
		for _, up := range c.loggedSamples()["up/kubelet"] {
			// No later scrape of b can contradict a's last failure.
			if up.value == 0 && up.time < deleted-10_000 {
				c.Fatalf("up is 0:\n%s", k.tell("up/kubelet", up.time))
			}
		}
	})
}
