package verify

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// addLabel gives the servers the external label region from the 100th scrape on, and returns the number of stored samples.
func (s *scene) addLabel(onA, isDelivered choice) int {
	s.addTarget("app", "host")
	s.addCadvisor()
	s.editServers(func(config harness.Map) {
		config["global"].(harness.Map)["external_labels"].(harness.Map)["region"] = "north"
	})
	s.fillServers(onA, always)
	earlier := s.store("a", func(n int, set labels.Labels) bool { return n < 100 && isDelivered(n, set) })
	return earlier + s.store("a", during(100, scrapes), "region", "north")
}

func TestNewExternalLabelDoublesNothing(t *testing.T) {
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) {
		s := newScene(t, to)
		stored := s.addLabel(always, always)
		s.expectNothingSent(0, "stored under their earlier labels")
		s.expectNothingSent(0, "The storage is complete.", "--rules-unchanged")
		s.waitCount(`{cluster="shop"}`, stored)
	})
}

func TestNewInstanceWithANewExternalLabelDoublesNothing(t *testing.T) {
	forEachScene(t, func(_ *testing.T, s *scene) {
		s.addTarget("app", "host:9100")
		s.editServers(func(config harness.Map) {
			config["global"].(harness.Map)["external_labels"].(harness.Map)["region"] = "north"
			config["remote_write"].([]harness.Map)[0]["write_relabel_configs"] = []harness.Map{
				{"source_labels": []string{"instance"}, "regex": "(.*):.*", "target_label": "instance"},
			}
		})
		s.fillServers(always, always)
		stored := s.store("a", during(0, 100))
		s.lines = nil
		s.addTarget("app", "host")
		stored += s.store("a", during(100, scrapes), "region", "north")
		s.expectNothingSent(0, "stored under their earlier labels", "--rules-unchanged")
		s.waitCount(`{cluster="shop"}`, stored)
	})
}

func TestNewExternalLabelAfterALostDisk(t *testing.T) {
	forEachScene(t, func(_ *testing.T, s *scene) {
		s.addLabel(during(120, scrapes), always)
		s.expectNothingSent(0, "The storage is complete.", "--rules-unchanged")
	})
}

func TestGapBeforeANewExternalLabelStays(t *testing.T) {
	forEachScene(t, func(_ *testing.T, s *scene) {
		s.addLabel(always, except(20, 90))
		s.expectNothingSent(1, "missing, old labels")
		s.expectNothingSent(1, "missing, old labels", "--rules-unchanged",
			"--since", s.timeOf("a", 50).Format(time.RFC3339), "--until", s.timeOf("a", 60).Format(time.RFC3339))
	})
}

func TestStandbysAlertIsNotSentAfterALostDisk(t *testing.T) {
	forEachScene(t, func(_ *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.store("a", always)
		s.add("ALERTS", "app", "host", func(server string, n int) float64 {
			if server == "b" && n > 30 && n < 70 {
				return 1
			}
			return -1
		})
		s.fillServers(during(120, scrapes), always)
		s.expectNothingSent(0, "a standby's alerts", "--rules-unchanged")
	})
}

func TestPodsThatAreReplacedInAGapEnd(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		for pod := range 20 {
			end := 80
			if pod%2 == 0 { // its last sample is stored, and only its marker is lost
				end = 60
			}
			s.add("up", "pods", fmt.Sprint("old-", pod), func(_ string, n int) float64 {
				return []float64{1, staleMarker, -1}[1+cmp.Compare(n, end)]
			})
			s.add("up", "pods", fmt.Sprint("new-", pod), func(_ string, n int) float64 { return min(float64(n-end), 0)*2 + 1 })
		}
		s.fillServers(except(79, 84), always)
		s.store("a", except(60, 100))
		expectOutput(t, s.run("refill"), 0, "The storage is complete.")
		for _, n := range []int{61, 85} {
			expect.Equal(t, "the pods", s.valueAt(`count(up{job="pods"})`, n), "20")
		}
	})
}

// addSelfScrape adds a counter that begins anew at each server's restart.
func (s *scene) addSelfScrape(restarts map[string]int) {
	s.add("up", "prometheus", "localhost:9090", one)
	s.add("appended_total", "prometheus", "localhost:9090", func(server string, n int) float64 {
		if n >= restarts[server] {
			return float64(n - restarts[server])
		}
		return float64(n + 1000*restarts[server])
	})
}

func TestSelfScrapeIsRefilledFromOneServer(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addSelfScrape(map[string]int{"a": 50, "b": 100})
		s.fillServers(except(42, 50), except(92, 100))
		s.store("a", except(20, 140))
		expectOutput(t, s.run("refill"), 0, "The storage is complete.")
		s.waitCount("appended_total", scrapes-8)
		expect.Equal(t, "the highest value, which is of a", s.valueAt("max_over_time(appended_total[38m])", scrapes-4), "50041")
	})
}

func TestRestartsOneAfterTheOtherExcuseNothing(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.fillServers(except(50, 52), except(52, 56))
		s.store("a", except(50, 52))
		s.expectVerdict("findings: missing 4")
		expectOutput(t, s.run("refill"), 0, "Sent 4 samples")
		s.waitCount("work_total", scrapes)
	})
}

func TestHealthyPairWithASwitchoverPasses(t *testing.T) {
	forEachScene(t, func(_ *testing.T, s *scene) {
		s.addCadvisor()
		s.addSelfScrape(map[string]int{"a": -502, "b": -500})
		s.lines = append(s.lines, line{labels.FromStrings("__name__", "ALERTS"), func(server string, n int) (prompb.Sample, bool) {
			return prompb.Sample{Timestamp: s.timeOf("a", n).UnixMilli(), Value: 1}, server == "a" || n%2 == 0
		}})
		s.fillServers(always, always)
		s.store("a", during(0, 80))
		s.store("b", during(80, scrapes))
		s.expectVerdict("complete")
	})
}

func TestOlderHistoryIsMovedWithoutAFlag(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addCadvisor()
		s.add("job:work:sum", "app", "host", s.seconds)
		s.fillServers(always, always)
		s.store("a", during(120, scrapes))
		expectOutput(t, s.run("refill"), 0, "The storage is complete.")
		s.waitCount(`{cluster="shop"}`, scrapes*len(s.lines))
	})
}

func TestEveryMetricOfEveryJobIsChecked(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startVictoriaMetrics(t))
	for n := range 12 * 5 {
		s.addTarget(fmt.Sprint("job-", n%12), fmt.Sprint("host-", n))
	}
	s.add("up", "large", "large", one)
	// verify checks every series of a site with up to two million samples. The 140 compared scrapes must exceed that.
	const seriesPerMetric = 5000
	for n := range 3 * seriesPerMetric {
		s.add(fmt.Sprint("state_", n%3), "large", "large", one, "object", fmt.Sprint(n))
	}
	s.fillServers(always, always)
	s.store("a", func(n int, set labels.Labels) bool {
		return set.Get("__name__") == "up" || set.Get("job") != "large" && except(40, 120)(n, set)
	})
	until := []string{"--until", s.timeOf("a", 140).Format(time.RFC3339)}
	s.expectVerdict(fmt.Sprint("findings: absent ", 3*140, ", missing ", 12*80), until...)
	refill := harness.Start(t, "refill", harness.Binary(t),
		slices.Concat([]string{"refill", "--yes", "--rules-unchanged", "--storage.path", s.Nodes[0].Dir}, s.flags(), until)...)
	expect.Equal(t, "the exit status", expect.Value(refill.WaitExit(5*time.Minute)), 0)
	expectOutput(t, s.run("verify", until...), 0, "every metric of every job, but not every series")
	s.waitCount("work_total", 12*5*scrapes)
	expect.Equal(t, "the samples of one metric", s.valueAt("sum(count_over_time(state_1[1h]))", 150), fmt.Sprint(seriesPerMetric*140))
}

func TestMatchSaysWhatElseIsSent(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addTarget("db", "db")
		s.fillServers(always, always)
		stored := s.store("a", except(60, 100))
		s.expectNothingSent(1, "sends about 160 samples to lts. --match only finds the periods; to send just the 80 samples",
			"--match", `{job="db"}`, "--yes=false")
		s.expectNothingSent(2, "expected --match too", "--only-matching")
		expectOutput(t, s.run("refill", "--match", `{job="db"}`, "--only-matching"), 0, "Sent 80 samples", "covers the series that match")
		s.waitCount(`{cluster="shop"}`, stored+80)
	})
}
