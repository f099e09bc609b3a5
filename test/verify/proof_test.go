package verify

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// addCloudWatch adds a target whose samples are older than their scrapes.
func (s *scene) addCloudWatch(metric string, delay time.Duration) {
	s.add("up", "cloud", metric, one)
	set := labels.FromStrings("__name__", metric, "job", "cloud", "instance", metric)
	s.lines = append(s.lines, line{set, func(server string, n int) (prompb.Sample, bool) {
		return prompb.Sample{Timestamp: s.timeOf(server, n).Add(-delay).UnixMilli(), Value: float64(n % 7)}, true
	}})
}

func TestOldTimestampsAreRefilledWithTheirGap(t *testing.T) {
	forEachSceneAndStart(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.addCloudWatch("aws_requests", 10*time.Minute)
		s.addCloudWatch("aws_errors", 4*time.Minute+time.Second)
		s.fillServers(always, always)
		s.storeWithListedGap("a", always)
		expectOutput(t, s.refillGap(), 0, "Sent 240 samples", "That covers every series.")
		expect.Equal(t, "the gaps", s.listedGaps(), "closed")
		s.waitCount(`{__name__=~"aws_.*"}`, 2*scrapes)
		s.expectVerdict("complete")
	})
}

// storeCloudWatchAroundRestart leaves out, as Prometheus does, each sample whose timestamp is older than the server's start.
func (s *scene) storeCloudWatchAroundRestart(inGap func()) {
	inGap = sync.OnceFunc(inGap)
	delays := map[string]time.Duration{"aws_requests": 10 * time.Minute, "aws_errors": 4 * time.Minute}
	s.addTarget("app", "host")
	for metric, delay := range delays {
		s.addCloudWatch(metric, delay)
	}
	s.fillServers(always, always)
	s.storeWithListedGap("a", func(n int, set labels.Labels) bool {
		if n == gapTo {
			inGap()
		}
		return n < gapTo || n >= gapTo+int(delays[set.Get("__name__")]/interval)
	})
}

func TestOldTimestampsAreRefilledUnattended(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.Set("verify", "prometheus", []string{s.a.url, s.b.url}).Set("verify", "query_url", s.storage.query)
		s.Set("verify", "refill_gaps", true)
		s.storeCloudWatchAroundRestart(func() { // the cluster refills only the gaps for which it was away
			time.Sleep(interval) // the past has come in seconds, and the node must record the group's interval first
			s.Nodes[0].Stop()
			s.Nodes[0].Start().WaitReady()
		})
		expect.EventuallyWithin(t, 5*time.Minute, "the closed gap", func() error {
			time.Sleep(time.Second)
			return expect.ErrorUnless(s.listedGaps() == "closed", "%s", s.Nodes[0].Command("gap", "list").Stdout)
		})
		s.waitCount(`{__name__=~"aws_.*"}`, 2*scrapes)
	})
}

func TestOldTimestampsThatARestartSkipsAreRefilled(t *testing.T) {
	forEachSceneAndStart(t, func(t *testing.T, s *scene) {
		s.storeCloudWatchAroundRestart(func() {})
		expectOutput(t, s.refillGap(), 0, "Sent 296 samples", "That covers every series.")
		expect.Equal(t, "the gaps", s.listedGaps(), "closed")
		s.waitCount(`{__name__=~"aws_.*"}`, 2*scrapes)
		s.expectVerdict("complete")
	})
}

func TestStuckShardIsRefilledWithItsGap(t *testing.T) {
	forEachScene(t, func(t *testing.T, s *scene) {
		s.addTarget("app", "host")
		s.fillServers(always, always)
		s.storeWithListedGap("a", func(n int, set labels.Labels) bool { return set.Get("__name__") == "up" || n < 30 || n >= gapTo })
		expectOutput(t, s.refillGap(), 0, "Sent 110 samples")
		s.waitCount("work_total", scrapes)
	})
}

// verification is a part of the status.
type verification struct {
	Proven, Findings struct{ From, To time.Time }
}

func (r *rig) waitVerification(what string, is func(verification) bool) {
	r.t.Helper()
	expect.Eventually(r.t, what, func() error {
		var status struct{ Verifications []verification }
		err := json.Unmarshal([]byte(r.Nodes[0].Command("status", "-o", "json").Stdout), &status)
		return expect.ErrorUnless(len(status.Verifications) == 1 && is(status.Verifications[0]), "%+v, %v", status, err)
	})
}

func (r *rig) waitProvenOnlyAfterGap() {
	r.t.Helper()
	r.waitVerification("a proof after the gap, and no findings", func(v verification) bool {
		return v.Findings.To.IsZero() && v.Proven.From.After(r.timeOf("a", gapTo))
	})
}

func newProofScene(t *testing.T, onServers choice) *scene {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startVictoriaMetrics(t))
	s.addTarget("app", "host")
	s.fillServers(onServers, onServers)
	return s
}

func TestEmptiedDisksProveNothing(t *testing.T) {
	s := newProofScene(t, during(gapTo, scrapes))
	s.storeWithListedGap("a", always)
	s.expectVerdict("complete")
	s.waitProvenOnlyAfterGap()
}

func TestAcknowledgedGapIsNoFinding(t *testing.T) {
	s := newProofScene(t, always)
	s.storeWithListedGap("a", always)
	s.expectVerdict("findings: missing 80")
	s.Nodes[0].Must("gap", "acknowledge", "1")
	s.waitProvenOnlyAfterGap()
	s.expectVerdict("findings: skipped 80")
	s.waitProvenOnlyAfterGap()
}

func TestFindingIsAcknowledgedAndThenMended(t *testing.T) {
	s := newProofScene(t, always)
	node := s.Nodes[0]
	s.store("a", func(n int, set labels.Labels) bool { return set.Get("__name__") == "up" || !inGap(n, "") })
	s.expectVerdict("findings: missing 40")
	node.Set("verify", "prometheus", []string{s.a.url, s.b.url})
	node.Set("verify", "query_url", s.storage.query)
	node.Set("verify", "every", "24h")
	node.Reload()
	s.waitPrinted(time.Minute, "gap acknowledge --findings", "status")
	expectOutput(t, node.Command("gap", "acknowledge", "--findings", "--destination", "other"), 1, "other")
	expectOutput(t, node.Command("gap", "acknowledge", "--findings"), 0, "Acknowledged: 1 finding.")
	s.expectVerdict("findings: missing 40")
	s.waitProvenOnlyAfterGap()
	expectOutput(t, s.run("refill"), 0, "Sent 40 samples")
	s.waitVerification("a proof of the whole past", func(v verification) bool {
		return !v.Proven.From.After(s.began) && v.Proven.To.After(s.timeOf("a", scrapes-1))
	})
}

func TestScheduledRunSaysWhyItHasFailed(t *testing.T) {
	s := newProofScene(t, always)
	node := s.Nodes[0]
	s.store("a", always)
	s.expectVerdict("complete", "--until", s.flagAt(20))
	locked := behindProxy(t, s.b.url, func(w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, "the password is not hunter2", http.StatusUnauthorized)
		return true
	})
	node.Set("verify", "prometheus", []string{s.a.url, locked})
	node.Set("verify", "query_url", s.storage.query)
	node.Set("verify", "every", "20m")
	node.Reload()
	reason := strings.TrimPrefix(locked, "http://") + " responded with status 401 while reading the servers' configurations"
	s.waitPrinted(2*time.Minute, reason, "status", "--wide")
	node.Process.WaitOutput(t, reason)
	expect.Equal(t, "whether the response is quoted", strings.Contains(node.Process.Output()+node.Command("status", "--wide").Stdout, "hunter2"), false)
}
