package verify

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func (r *rig) waitPrinted(within time.Duration, words string, command ...string) {
	r.t.Helper()
	var output string
	for began := time.Now(); time.Since(began) < within; time.Sleep(2 * time.Second) {
		output = r.Running()[0].Command(command...).Stdout
		if strings.Contains(strings.Join(strings.Fields(output), " "), words) {
			r.t.Logf("%s\n%s", time.Now().UTC().Format(time.TimeOnly), output)
			return
		}
	}
	r.t.Fatalf("%v has not printed %q within %s:\n%s", command, words, within, output)
}

func TestLeaderVerifiesTheTimeSinceTheLastRun(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t))
	r.deliver(inGap)
	node := r.Nodes[0]
	const proven = `highlander_verify_proven_timestamp_seconds{destination="lts"}`
	beforeGap := r.timeOf("a", 40)
	r.expectVerdict("complete", "--until", beforeGap.Format(time.RFC3339))
	r.expectVerdict("complete", "--since", r.flagAt(120), "--match", "up")
	r.expectVerdict("complete", "--until", r.flagAt(20))
	node.WaitMetric(proven, func(at float64) bool { return int64(at) == beforeGap.Unix() })

	node.Set("verify", "prometheus", []string{r.a.url, r.b.url})
	node.Set("verify", "query_url", r.storage.query)
	node.Set("verify", "every", "20m")
	node.Reload()
	r.waitPrinted(2*time.Minute, "differ from the samples on the Prometheus servers", "status")

	expectOutput(t, node.Command("refill"), 0, "The storage is complete.")
	r.waitPrinted(2*time.Minute, "found nothing missing", "status", "--wide")
	node.WaitMetric(`highlander_verify_findings{destination="lts"}`, func(n float64) bool { return n == 0 })
	node.Stop()
	node.Start().WaitReady()
	node.WaitMetric(proven, func(at float64) bool { return int64(at) > r.timeOf("a", 140).Unix() })
	_, page, err := node.Get("/")
	expect.NoError(t, err)
	expect.Equal(t, "whether the page has the proof", strings.Contains(page, "UTC, for every series."), true)
}
