package verify

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A scene's listed gap lacks these scrapes.
const gapFrom, gapTo = 60, 100

// storeWithListedGap sends a's scrapes before the gap and a server's after it, one at a time, and waits until the cluster
// lists the gap.
func (s *scene) storeWithListedGap(after string, isWanted choice) {
	for n := range scrapes {
		if n == 10 {
			time.Sleep(2 * interval / 3) // scrapes that come all at once are an import, which has no gaps
		}
		isDue := func(k int, set labels.Labels) bool { return k == n && isWanted(n, set) }
		if n < gapFrom {
			s.send(s.Nodes[0].WriteURL(), "a", isDue, "cluster", "shop", "__replica__", "a")
		} else if n >= gapTo {
			s.send(s.Nodes[0].WriteURL(), after, isDue, "cluster", "shop", "__replica__", "a")
		}
	}
	s.WaitDrained("lts")
	s.waitGapListed()
}

// gapArgs returns the command that refills the first gap.
func (r *rig) gapArgs(more ...string) []string {
	return append([]string{"refill", "--gap", "1", "--prometheus", r.a.url, "--prometheus", r.b.url, "--query-url", r.storage.query}, more...)
}

func (r *rig) refillGap(more ...string) harness.Result {
	return r.Nodes[0].Command(r.gapArgs(more...)...)
}

func onlyIn(from, to int) func(string, int) float64 {
	return func(_ string, n int) float64 {
		if from <= n && n < to {
			return 1
		}
		return -1
	}
}

func TestGapGetsWhatIsStoredBesideIt(t *testing.T) {
	forEachSceneAndStart(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addTarget("dropped", "other")
		s.add("dropped_total", "app", "host", s.seconds)
		s.add("allowed_total", "app", "host", s.seconds)
		for _, n := range []int{gapFrom, gapFrom + 1, gapTo - 1} {
			s.add("brief", "app", "host", onlyIn(n, n+1), "id", fmt.Sprint(n))
		}
		s.fillServers(always, always)
		s.storeWithListedGap("a", func(n int, set labels.Labels) bool {
			if set.Get("job") == "dropped" || set.Get("__name__") == "dropped_total" {
				return n < 20 || n >= 140
			}
			return set.Get("__name__") != "allowed_total" || n >= 140
		})
		ofAnotherGroup := "http://" + freeAddress()
		expectOutput(t, s.refillGap("--prometheus", ofAnotherGroup), 0, "Sent 83 samples", "Left out", "--rules-unchanged")
		expect.Equal(t, "the gaps", s.listedGaps(), "closed")
		s.waitCount(`work_total{job="app"}`, scrapes)
		s.waitCount("brief", 3)
		s.waitCount(`{job="dropped"}`, 2*40)
		s.waitCount("dropped_total", 40)
		s.waitCount("allowed_total", 20)
	})
}

func TestHistogramIsSentWholeOrNotAtAll(t *testing.T) {
	forEachSceneAndStart(t, func(t *testing.T, s *scene) {
		const upgrade = 70 // from this scrape on, a is Prometheus 3
		s.addTarget("app", "host")
		for bound, share := range map[string]float64{"0.1": 0, "0.5": 0.5, "1": 1, "1.0": 1, "2.5": 1, "5": 1, "5.0": 1, "+Inf": 1} {
			s.add("wait_bucket", "app", "host", func(server string, n int) float64 {
				isUpgraded := server == "a" && n >= upgrade
				if len(bound) == 1 && isUpgraded || strings.HasSuffix(bound, ".0") && !isUpgraded {
					return -1
				}
				return share * s.seconds(server, n)
			}, "le", bound)
		}
		s.add("wait_count", "app", "host", s.seconds)
		s.fillServers(always, always)
		s.storeWithListedGap("b", always)
		expectOutput(t, s.refillGap(), 1, "Sent 150 samples", "Did not send 210 samples")
		expectOutput(t, s.refillGap("--rules-unchanged"), 1, "Sent 0 samples")
		s.waitCount("work_total", scrapes)
		s.waitCount(`{__name__=~"wait_.*"}`, 7*(scrapes-gapTo+upgrade))
		const highest = "round(max_over_time(histogram_quantile(0.99, wait_bucket)[30m:15s]), 0.01)"
		expect.Equal(t, "the 99th percentile", s.valueAt(highest, 140), "0.99")
	})
}

func TestJobThatTheStorageNeverHadNeedsTheFlag(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addTarget("deleted", "other")
		s.fillServers(always, always)
		s.store("a", func(n int, set labels.Labels) bool { return set.Get("job") == "app" || n >= 140 })
		s.expectNothingSent(1, "never stored")
		s.expectNothingSent(0, `match {job="deleted"} were neither checked nor sent`, "--ignore", `{job="deleted"}`, "--rules-unchanged")
		s.expectNothingSent(2, "--ignore: expected a selector", "--ignore", "{")
		expectOutput(t, s.run("refill", "--rules-unchanged"), 0, "Sent 280 samples")
	})
}

func TestMetricThatTheStorageDropsIsIgnored(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "rules.yml")
	expect.NoError(t, os.WriteFile(rules, []byte("[{action: drop, source_labels: [__name__], regex: work_total}]"), 0o600))
	s := newScene(t, startVictoriaMetricsWith(t, "-relabelConfig="+rules))
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.store("a", always)
	expectOutput(t, s.run("verify"), 1, "never stored", "--ignore")
	s.Nodes[0].Set("verify", "query_url", s.storage.query)
	s.Nodes[0].Set("verify", "ignore", []string{"work_total"})
	s.Nodes[0].Reload()
	expectOutput(t, s.run("verify"), 0, "neither checked nor sent", "every series that is not ignored")
}

func TestSkippedBacklogIsSentOnlyIfItsGapIsNamed(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		node := s.Nodes[0]
		s.addTarget("app", "host")
		for id := range 600 {
			s.add("runaway", "app", "host", onlyIn(80, 81), "id", fmt.Sprint(id))
		}
		s.fillServers(always, always)
		s.store("a", during(0, gapFrom))
		node.Must("destination", "pause", "lts")
		s.send(node.WriteURL(), "a", during(gapFrom, gapTo), "cluster", "shop", "__replica__", "a")
		node.Must("destination", "skip", "lts")
		node.Must("destination", "resume", "lts")
		s.store("a", during(gapTo, scrapes))
		s.waitGapListed()
		s.expectNothingSent(1, "only if --gap names it")
		node.Must("gap", "acknowledge")
		s.expectNothingSent(1, "only if --gap names it", "--rules-unchanged")
		expectOutput(t, s.refillGap("--ignore", "runaway"), 0, "Sent 80 samples")
		expect.Equal(t, "the gaps", s.listedGaps(), "closed")
		s.waitCount("runaway", 0)
	})
}
