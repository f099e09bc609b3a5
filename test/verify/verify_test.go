package verify

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestPlantedFaultsAreFound(t *testing.T) {
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) {
		r := newRig(t, to)
		r.deliver(func(n int, metric string) bool { return n == 40 && metric == "work_total" })
		r.expectVerdict("complete", "--since", r.flagAt(60))
		r.expectVerdict("findings: missing 3")
		r.expectVerdict("complete", "--match", `up{cluster="shop"}`)

		r.plant("app-1", r.timeOf("b", 80), r.timeOf("b", 80).Sub(r.began).Seconds()/3)
		r.plant("app-2", r.timeOf("a", 40), 1)
		r.expectVerdict("findings: false_reset 1, missing 2, twice 1")
		r.expectVerdict("findings: twice 1", "--match", `{instance="app-1", __name__=~"work.*"}`, "--since", r.flagAt(60))
		expectOutput(t, r.run("verify"), 1, "group shop, tenant team", "every up series of 3 targets", "stored twice", "false reset",
			"highlander refill --prometheus "+r.a.url)
	})
}

// In one scrape the storage gets the count of a classic histogram in place of the native one.
func TestLostNativeHistogramIsFound(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) {
		r := newRig(t, to)
		r.deliver(func(n int, metric string) bool { return n == 40 && metric == "latency" })
		if !to.hasHistograms {
			r.expectVerdict("complete") // the destination sends none
			return
		}
		count := labels.FromStrings("__name__", "latency_count", "job", "app", "instance", "app-0", "cluster", "shop", "via", "lts")
		at := r.timeOf("a", 40)
		write(t, to.write, []prompb.TimeSeries{sample(count, at, at.Sub(r.began).Seconds()+1)})
		r.waitStored(`latency_count{instance="app-0"}`, func(times []float64) bool { return slices.Contains(times, float64(at.Unix())) })
		r.expectVerdict("findings: missing 3")
		r.expectVerdict("complete", "--match", "latency", "--since", r.flagAt(60))
	})
}

// Debian's VictoriaMetrics drops native histograms, so the test writes the parts into which newer versions split them.
func TestSplitHistogramNeedsItsBuckets(t *testing.T) {
	t.Parallel()
	to := startVictoriaMetrics(t)
	to.hasHistograms = true
	r := newRig(t, to)
	r.deliver(func(int, string) bool { return false })
	writePart := func(name string, pairs ...string) {
		var list []prompb.TimeSeries
		for n := range scrapes {
			at := r.timeOf("a", n)
			list = append(list, sample(labels.FromStrings("__name__", name, "job", "app", "instance", "app-0"), at, at.Sub(r.began).Seconds()+1))
		}
		write(t, to.write, withLabels(list, append(pairs, "cluster", "shop", "via", "lts")...))
		r.waitCount(name, scrapes)
	}
	only := []string{"--match", `latency{instance="app-0"}`}
	writePart("latency_count")
	expectOutput(t, r.run("verify", only...), 1, "never stored")
	writePart("latency_bucket", "vmrange", "5.000e-01...1.000e+00")
	r.expectVerdict("complete", only...)
}

func TestBacklogIsNotMissing(t *testing.T) {
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t))
	r.Nodes[0].Must("destination", "pause", "lts")
	for n := range scrapes {
		write(t, r.Nodes[0].WriteURL(), withLabels(r.scrape("a", n), "cluster", "shop", "__replica__", "a"))
	}
	expect.Equal(t, "the result", reportOf(t, r.run("verify", "-o", "json")).Result, "waiting")
}

func TestMistakesGetTheirRemedy(t *testing.T) {
	t.Parallel()
	r := newRig(t, startPrometheusStorage(t))
	r.deliver(func(int, string) bool { return false })
	verify := func(server, storage string, args ...string) harness.Result {
		return r.Nodes[0].Command(append([]string{"verify", "--prometheus", server, "--query-url", storage}, args...)...)
	}
	expectOutput(t, verify(r.a.url, r.storage.query), 0, "The servers have scrapes only from", "The storage is complete.")
	expectOutput(t, verify(r.a.url, r.storage.query+"/prometheus"), 1, "has no query API", "--query-url")
	expectOutput(t, verify(r.Nodes[0].URL(""), r.storage.query), 1, "does not show a Prometheus configuration")
	expectOutput(t, verify(r.a.url, r.storage.query, "--since", "3d", "--until", "71h"), 1, "nothing to compare", "retention")
	expectOutput(t, verify(r.a.url, r.storage.query, "--match", "no_such"), 1, "nothing to compare", "--match")
	expectOutput(t, verify(r.a.url, startVictoriaMetrics(t).query), 1, "nothing to compare", "for the tenant team", "--tenant")
	expectOutput(t, verify(r.a.url, "http://"+harness.Address(harness.FreePort()), "-o", "json"), 1, `"result": "failed"`, "unreachable")
	expectOutput(t, verify(r.a.url, r.storage.query, "--since", "yesterday"), 2, "--since: expected an age")

	// Without the node its rules are unknown: the label that it adds is taken for the storage's.
	expectOutput(t, harness.Run(t, append([]string{"verify"}, r.flags()...)...), 1, "ignored: via", "never stored", "--storage.path")

	config := r.configOf("a")
	config["remote_write"] = append(config["remote_write"].([]harness.Map), harness.Map{"name": "old", "url": r.Nodes[0].WriteURL() + "?old"})
	r.a.reload(config)
	expectOutput(t, verify(r.a.url, r.storage.query), 1, "--remote-write", "2 old "+r.Nodes[0].WriteURL())
	expectOutput(t, verify(r.a.url, r.storage.query, "--remote-write", "1"), 0, "complete")
}

func TestAgentIsNamed(t *testing.T) {
	t.Parallel()
	home, web, to := t.TempDir(), harness.Address(harness.FreePort()), startVictoriaMetrics(t)
	file := writeJSON(t, home, "agent.yml", harness.Map{"remote_write": []harness.Map{{"url": to.write}}})
	harness.StartServer(t, "agent", "http://"+web+"/-/ready", nil, harness.Debian(t, "prometheus", "prometheus"),
		"--enable-feature=agent", "--config.file="+file, "--storage.agent.path="+home+"/data", "--web.listen-address="+web)
	expectOutput(t, harness.Run(t, "verify", "--prometheus", web, "--query-url", to.query), 1, "is an agent")
}

// The storage has a password, and a limit that a query of all series exceeds.
func TestGuardedStorage(t *testing.T) {
	t.Parallel()
	start := func(samplesMax int) (storage storage, credentials string) {
		home, web := t.TempDir(), harness.Address(harness.FreePort())
		hash := expect.Value(bcrypt.GenerateFromPassword([]byte("sesame"), bcrypt.MinCost))
		guarded := "http://reader:sesame@" + web
		harness.StartServer(t, "storage", guarded+"/-/ready", nil, harness.Debian(t, "prometheus", "prometheus"),
			"--config.file="+writeJSON(t, home, "prometheus.yml", harness.Map{}), "--storage.tsdb.path="+home+"/data",
			"--web.config.file="+writeJSON(t, home, "web.yml", harness.Map{"basic_auth_users": harness.Map{"reader": string(hash)}}),
			"--web.listen-address="+web, "--web.enable-remote-write-receiver", fmt.Sprint("--query.max-samples=", samplesMax))
		expect.NoError(t, os.WriteFile(filepath.Join(home, "password"), []byte("sesame\n"), 0o600))
		storage.write, storage.query = guarded+"/api/v1/write", guarded
		return storage, writeJSON(t, home, "client.yml", harness.Map{"basic_auth": harness.Map{"username": "reader", "password_file": "password"}})
	}
	to, credentials := start(scrapes * 3 / 4)
	r := newRig(t, to)
	for n := range scrapes {
		write(t, to.write, withLabels(r.scrape("a", n)[:2], "cluster", "shop", "via", "lts"))
	}
	r.storage.query = "http://" + to.query[len("http://reader:sesame@"):]
	expectOutput(t, r.run("verify"), 1, "requires credentials", "--query.http-config")
	expectOutput(t, r.run("verify", "--query.http-config", credentials, "--match", `{instance="app-0"}`), 0, "complete")

	r.storage, _ = start(3)
	for n := range scrapes {
		write(t, r.storage.write, withLabels(r.scrape("a", n)[:1], "cluster", "shop", "via", "lts"))
	}
	expectOutput(t, r.run("verify", "--until", time.Now().Format(time.RFC3339)), 1, "raise that limit", "too many samples")
}
