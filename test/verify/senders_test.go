package verify

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestEntriesForEachNodeAreOne(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startVictoriaMetrics(t))
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.storeWithListedGap("a", always)
	usePaths := func(secondDrops string) {
		s.editServers(func(config harness.Map) {
			var entries []harness.Map
			for i, dropped := range []string{"secret_total", secondDrops} {
				entries = append(entries, harness.Map{
					"url":     fmt.Sprintf("http://%s/api/v1/write?highlander_path=n%d", freeAddress(), i),
					"headers": harness.Map{"X-Scope-OrgID": tenant}, "write_relabel_configs": []harness.Map{dropRule(dropped)},
				})
			}
			config["remote_write"] = entries
		})
	}
	usePaths("work_total")
	expectOutput(t, s.refillGap(), 1, "which remote_write")
	usePaths("secret_total")
	expectOutput(t, s.refillGap(), 0, "Sent 80 samples")
	expect.Equal(t, "the gaps", s.listedGaps(), "closed")
	expectOutput(t, harness.Run(t, append([]string{"verify"}, s.flags()...)...), 0, "The storage is complete.")
}

func TestScrapedMetricWithAColonIsNoRule(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addTarget("llm", "gpu")
		s.add("vllm:prompt_tokens_total", "llm", "gpu", s.seconds)
		onA := func(n int, set labels.Labels) bool { return set.Get("job") == "app" || except(gapFrom, gapTo)(n, set) }
		s.fillServers(onA, always)
		s.store("a", onA)
		expectOutput(t, s.run("refill"), 0, "Sent 120 samples")
		s.waitCount("vllm:prompt_tokens_total", scrapes)
	})
}

// An application pushes 36 readings through a balancer. In a server's database, OTLP and remote write look alike.
func TestPushesToTheStandbyAreAFinding(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		push := func(reaches func(server string, push int) bool, pairs ...string) {
			set := labels.FromStrings(append([]string{"job", "shop", "__name__"}, pairs...)...)
			s.lines = append(s.lines, line{set, func(server string, n int) (prompb.Sample, bool) {
				reading := prompb.Sample{Timestamp: s.timeOf("a", n).UnixMilli() + 2345, Value: float64(n)}
				return reading, n%4 == 0 && n < 4*36 && reaches(server, n/4)
			}})
		}
		toB := func(server string, _ int) bool { return server == "b" }
		push(toB, "only_b_total")
		push(func(server string, n int) bool { return (server == "a") == (n%2 == 0) }, "in_turns_total", "instance", "1")
		push(func(server string, n int) bool { return (server == "a") == (n < 12) }, "moving_total", "instance", "2")
		push(func(string, int) bool { return true }, "to_both_total", "instance", "3")
		push(toB, "rule_without_colon")
		rules := writeJSON(t, t.TempDir(), "rules.yml", harness.Map{"groups": []harness.Map{
			{"name": "all", "rules": []harness.Map{{"record": "rule_without_colon", "expr": "nothing"}}},
		}})
		s.editServers(func(config harness.Map) { config["rule_files"] = []string{rules} })
		s.fillServers(always, always)
		s.store("a", always)
		s.expectVerdict(fmt.Sprint("findings: pushed_to_standby ", 36+18+24))
		s.expectNothingSent(1, "Let it push to every server")
		expectOutput(t, s.run("refill", "--rules-unchanged"), 0, "Sent 78 samples", "a standby's alerts and recording rules")
		s.waitCount(`{job="shop"}`, 4*36)
	})
}
