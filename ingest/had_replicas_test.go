package ingest_test

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

// countRounds compares the stored scrapes of an instance with one scrape every 15 s, from the first one until now.
func (s senders) countRounds(instance string) (missing, doubled int64) {
	const step = 15_000
	late, _ := s.lateSamples()
	var times []int64
	for _, sample := range slices.Concat(s.loggedSamples()["work_total/"+instance], late["work_total/"+instance]) {
		times = append(times, sample.time)
	}
	if len(times) == 0 {
		s.Fatalf("the log has no scrape of %s", instance)
	}
	slices.Sort(times)
	const inTransit = step/2 + 25_000 + step/2 // a fill waits for 25 s, and each source sends every half step
	missing = max(0, s.now().UnixMilli()-inTransit-times[len(times)-1]) / step
	for i := 1; i < len(times); i++ {
		steps := (times[i] - times[i-1] + step/2) / step
		if steps != 1 {
			s.Logf("the scrape at %d ms follows that at %d ms", times[i]-began.UnixMilli(), times[i-1]-began.UnixMilli())
		}
		missing += max(steps-1, 0)
		doubled += max(1-steps, 0)
	}
	return missing, doubled
}

// link is a site that scrapes every 15 s, however long its requests take. It sends speed scrapes per round.
type link struct {
	*site
	next  time.Time
	speed int
}

func (s senders) newLink(name, instance string, offset time.Duration) *link {
	return &link{site: s.newSite(named(name), instance), next: s.now().Add(offset - 15*time.Second), speed: 8}
}

// runLinks also lets another group write, which moves the log's margin.
func (s senders) runLinks(d time.Duration, links ...*link) {
	for end := s.now().Add(d); s.now().Before(end); pass(7500 * time.Millisecond) {
		s.expect(204, s.sample("__name__", "m"), by("other", "x"))
		for _, l := range links {
			for ; !l.next.After(s.now()); l.next = l.next.Add(15 * time.Second) {
				l.backlog = append(l.backlog, scrapeOf(l.next, l.instance, l.metrics...)...)
			}
			n := min(l.speed/2*len(l.metrics), len(l.backlog))
			if n > 0 && s.leading().post(bodyV1(s, l.backlog[:n]...), l.who...).Code < 300 {
				l.backlog = l.backlog[n:]
			}
		}
	}
}

// A pair shares its group with another site. That site is cut off, while one of the pair's pods ends.
func TestOtherSiteKeepsItsBacklog(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for name, story := range map[string]struct {
		servers, speed int
		away           time.Duration
	}{"a second pair": {2, 16, 12 * time.Minute}, "one slow server": {1, 2, 25 * time.Minute}} {
		runSenders(t, name, func(s senders) {
			all := []*link{s.newLink("a", "east", 0), s.newLink("b", "east", time.Second)}
			for i := range story.servers {
				all = append(all, s.newLink(fmt.Sprint("c", i), "west", time.Duration(2+i)*time.Second))
			}
			setSpeed := func(speed int) {
				for _, l := range all[2:] {
					l.speed = speed
				}
			}
			s.runLinks(3*time.Minute, all...)
			setSpeed(0)
			s.runLinks(story.away-5*time.Minute, all...)
			pod := scrapeOf(s.now(), "pod", "one", "two", "up")
			s.send(named("a"), pod...)
			for i := range pod {
				pod[i].Samples[0].Timestamp++
				pod[i].Samples[0].Value = math.Float64frombits(value.StaleNaN)
			}
			s.send(named("a"), pod...)
			s.runLinks(6*time.Minute, all...)
			setSpeed(story.speed)
			s.runLinks(story.away/time.Duration(story.speed-1)+5*time.Minute, all...)
			missing, doubled := s.countRounds("west")
			expect.Equal(s, "missing scrapes", missing, 0)
			expect.Equal(s, "doubled scrapes", doubled, 0)
		})
	}
}

// A five-minute job has two targets for each device, which differ in the label module. a dies.
func TestSlowTargetsWithOneAddressAtASwitchover(t *testing.T) {
	t.Parallel()
	for _, isFill := range []bool{true, false} {
		runSenders(t, fmt.Sprint("fills ", isFill), func(s senders) {
			a, b := s.newLink("a", "node", 0), s.newLink("b", "node", time.Second)
			for step := range 50 { // of 30 s; a dies after step 29
				for _, scrape := range []struct {
					by     *link
					module string
					step   int
				}{{a, "one", 1}, {a, "two", 9}, {b, "one", 8}, {b, "two", 3}} {
					for _, ts := range scrapeOf(s.now(), "switch", "metric_"+scrape.module, "up") {
						if ts.Labels = append(ts.Labels, prompb.Label{Name: "module", Value: scrape.module}); scrape.step == step%10 {
							scrape.by.backlog = append(scrape.by.backlog, ts)
						}
					}
				}
				if step == 30 {
					a.speed = 0
					s.commit(&fsm.ReplicasSeen{Group: groupG})
				}
				s.runLinks(30*time.Second, a, b)
			}
			expect.Equal(s, "longest distance", s.longestDistance("metric_one/switch").Round(time.Second), 5*time.Minute)
		}, func(o *ingest.Options) { o.Policy.Fill = isFill })
	}
}

// A kubelet's paths are scraped once a minute. a loses one of them, and is replaced while that path's fills are behind.
func TestFilledTargetThatSharesItsAddressAtASwitchover(t *testing.T) {
	t.Parallel()
	runSenders(t, "", func(s senders) {
		var loops sync.WaitGroup
		scrape := func(source, path string, offset, interval, lasts time.Duration) {
			start := s.now()
			loops.Go(func() {
				for at := start.Add(offset); at.Before(start.Add(lasts)); at = at.Add(interval) {
					time.Sleep(at.Sub(s.now()))
					list := scrapeOf(at, "node", "metric_"+path, "up")
					for i := range list {
						list[i].Labels = append(list[i].Labels, prompb.Label{Name: "metrics_path", Value: path})
					}
					s.leading().post(bodyV1(s, list...), named(source)...)
				}
			})
		}
		scrape("a", "slis", 0, 5*time.Second, 15*time.Minute)
		scrape("b", "slis", 2*time.Second, 5*time.Second, 15*time.Minute)
		scrape("a", "probes", 41*time.Second, time.Minute, 8*time.Minute)
		scrape("b", "probes", 24*time.Second, time.Minute, 15*time.Minute)
		loops.Wait()
		expect.Equal(s, "reason", s.lastSwitchover().Reason, fsm.ReasonPartial)
		expect.Equal(s, "longest distance", s.longestDistance("metric_probes/node"), time.Minute)
	})
}

// Both servers are cut off, and a restarts. By the time b sends its backlog, the log no longer has the end of the gap.
func TestVeryLateBacklogStopsAtTheEndOfTheGap(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]struct {
		offset  time.Duration
		doubled int64
	}{
		"a is heard last": {offset: -time.Second},
		// b becomes current when the outage begins, and that switchover stores its last scrape, a second after a's.
		"b is heard last": {offset: time.Second, doubled: 1},
	} {
		runSenders(t, name, func(s senders) {
			a, b := s.newLink("a", "pod", 0), s.newLink("b", "pod", story.offset)
			s.runLinks(2*time.Minute, a, b)
			a.speed, b.speed = 0, 0
			s.runLinks(3*time.Minute, a, b)
			_, doubled := s.countRounds("pod")
			expect.Equal(s, "doubled scrapes before the gap", doubled, story.doubled)

			a.speed, a.backlog = 8, nil
			s.runLinks(17*time.Minute, a, b)
			b.speed = 64
			s.runLinks(5*time.Minute, a, b)
			missing, doubled := s.countRounds("pod")
			expect.Equal(s, "missing scrapes", missing, 0)
			expect.Equal(s, "doubled scrapes", doubled, story.doubled)
		})
	}
}

// A single server's pod gets a new name. Then another site joins the group, with the same instance and another label.
func TestSiteThatLooksAlikeIsStored(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(east, west *site){
		"it is new":                func(_, _ *site) {},
		"it starts with a backlog": outage,
		"it returns from a partition": func(east, west *site) {
			allSendLive(20, east, west)
			outage(east, west)
			east.elect(0)
		},
	} {
		runSenders(t, name, func(s senders) {
			newSite := func(source, name string) *site {
				made := s.newSite(named(source), "localhost:9100")
				made.labels = []prompb.Label{{Name: "site", Value: name}}
				return made
			}
			east, west := newSite("east-2", "east"), newSite("west", "west")
			allSendLive(6, newSite("east-1", "east"))
			allSendLive(8, east)
			expect.Equal(s, "has had replicas", s.HasHadReplicas(groupG), true)
			before(east, west)
			west.drain()
			since := s.now().UnixMilli()
			allSendLive(20, east, west)
			isOther := func(l loggedSample) bool { return l.batch.Source != "west" || l.time < since }
			live := slices.DeleteFunc(s.loggedSamples()["work_total/localhost:9100"], isOther)
			expect.Equal(s, "live scrapes of west", len(live), 20)
		})
	}
}

// b has just started. Only it has an exporter of cloud metrics, whose timestamps are ten minutes old.
func TestOldTimestampsInAFreshScrapeSurviveASwitchover(t *testing.T) {
	t.Parallel()
	runSenders(t, "", func(s senders) {
		a := s.newSite(named("a"), "pod")
		allSendLive(8, a, s.newSite(named("c"), "pod"))
		allSendLive(30, a)
		pass(30 * time.Second)
		rounds(8, func(int) {
			cloud := scrapeOf(s.now().Add(-10*time.Minute), "cloud", "bytes")
			s.send(named("b"), append(cloud, scrapeOf(s.now(), "pod", "work_total", "up")...)...)
		})
		s.current("g", "b")
		expect.Equal(s, "samples with old timestamps", len(s.loggedSamples()["bytes/cloud"]), 8)
	})
}

// a scrapes a switch just before and after a gap of three minutes. b's only scrape of the switch lies in the gap.
func TestSlowTargetThatMissedNothingGetsNoLateScrape(t *testing.T) {
	t.Parallel()
	runSenders(t, "", func(s senders) {
		a, b := s.newLink("a", "pod", 0), s.newLink("b", "pod", -time.Second)
		scrapeSwitch := func(by *link, then time.Duration) {
			by.backlog = append(by.backlog, scrapeOf(s.now().Add(-3*time.Second), "switch", by.metrics...)...)
			s.runLinks(then, a, b)
		}
		s.runLinks(time.Minute, a, b)
		scrapeSwitch(a, time.Minute)
		a.speed, b.speed = 0, 0
		s.runLinks(time.Minute, a, b)
		scrapeSwitch(b, 2*time.Minute)
		a.speed, a.backlog = 8, nil
		s.runLinks(time.Minute, a, b)
		scrapeSwitch(a, time.Minute)
		b.speed = 64
		s.runLinks(3*time.Minute, a, b)
		late, _ := s.lateSamples()
		expect.Equal(s, "the pod has late scrapes", len(late["up/pod"]) > 0, true)
		expect.Equal(s, "late scrapes of the switch", len(late["up/switch"]), 0)
	})
}
