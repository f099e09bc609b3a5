package verify

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestGapIsRefilledAtEachDestinationWithoutFlags(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	first, second := startVictoriaMetrics(t), startPrometheusStorage(t)
	withoutURL := second.queryableAs("second")
	delete(withoutURL, "verify")
	// A destination inherits no gap from before it was added, so the node adds them while its clock is three hours behind.
	cluster := harness.NewCluster(t, 1, first.queryableAs("lts"), withoutURL)
	node, clock := cluster.Nodes[0], filepath.Join(t.TempDir(), "clock")
	node.Seams = []string{"clock=" + clock}
	expect.NoError(t, os.WriteFile(clock, []byte("-10800"), 0o600))
	r := newRigWithPast(t, first, cluster)
	r.WaitDrained("second")
	expect.NoError(t, os.WriteFile(clock+".next", []byte("0"), 0o600), os.Rename(clock+".next", clock))
	node.Set("verify", "prometheus", []string{r.a.url, r.b.url})
	node.Reload()
	r.deliverWithListedGap()
	r.WaitDrained("second")
	r.waitGapListed()

	const advice = "second has no query URL: add verify.query_url to its remote_write entry"
	expectOutput(t, node.Command("refill", "--gap", "1", "--yes"), 0, "samples to lts", "That period is still missing from second", advice)
	expectOutput(t, node.Command("gap", "list"), 0, "refill --gap 2", advice)
	expectOutput(t, node.Command("refill", "--gap", "2", "--yes"), 1, advice)

	node.SetDestinations(first.queryableAs("lts"), second.queryableAs("second"))
	node.Reload()
	expectOutput(t, node.Command("verify"), 1, "Set --destination to one of lts and second")
	expectOutput(t, node.Command("verify", "--destination", "second"), 1, second.query, "missing", "--destination second")
	expectOutput(t, node.Command("verify", "--query-url", first.query), 0, "The storage is complete.")
	node.WaitMetric(`highlander_verify_findings{destination="second"}`, func(n float64) bool { return n == 1 })
	expectOutput(t, node.Command("refill", "--gap", "2", "--yes"), 0, "samples to second", "The storage is complete.")
	expect.Equal(t, "the gaps", r.listedGaps(), "closed closed")
	node.WaitMetric(`highlander_verify_findings{destination="second"}`, func(n float64) bool { return n == 0 })
	for _, r.storage = range []storage{first, second} {
		r.waitCount("work_total", scrapes*targets)
	}
	expectOutput(t, node.Command("status"), 0, "lts is verified from", "second is verified from")
}
