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
	expectOutput(t, node.Command("status", "--wide"), 0, "lts is verified from", "second is verified from")
}

// The storage of the first destination cannot be queried at first, so the same command has to continue there.
func TestOneRefillRestoresAGapForEveryTeam(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storages := []storage{startPrometheusStorage(t), startPrometheusStorage(t), startPrometheusStorage(t)}
	team := func(name string, s storage, action, instances string) harness.Map {
		destination := s.queryableAs(name)
		destination["write_relabel_configs"] = []harness.Map{{"action": action, "source_labels": []string{"instance"}, "regex": instances}}
		return destination
	}
	rest, shop := team("lts", storages[0], "drop", "app-[12]"), team("shop", storages[1], "keep", "app-1")
	search := team("search", storages[2], "keep", "app-2")
	// A destination inherits no gap from before it was added, so the node adds them while its clock is three hours behind.
	cluster := harness.NewCluster(t, 1, rest, shop, search)
	node, clock := cluster.Nodes[0], filepath.Join(t.TempDir(), "clock")
	node.Seams = []string{"clock=" + clock}
	expect.NoError(t, os.WriteFile(clock, []byte("-10800"), 0o600))
	r := newRigWithPast(t, storages[0], cluster)
	r.WaitDrained("search")
	expect.NoError(t, os.WriteFile(clock+".next", []byte("0"), 0o600), os.Rename(clock+".next", clock))
	node.Set("verify", "prometheus", []string{r.a.url, r.b.url})
	rest["verify"] = harness.Map{"query_url": storages[0].query + "/mistyped"}
	node.SetDestinations(rest, shop, search)
	node.Reload()
	r.deliverWithListedGap()
	r.waitGapListed()

	expectOutput(t, node.Command("refill", "--gap", "1", "--yes=false"), 1, "what is missing from search.", "Nothing was changed")
	expectOutput(t, node.Command("refill", "--gap", "1", "--yes"), 1, "samples to shop", "samples to search", "not complete at lts")
	rest["verify"] = harness.Map{"query_url": storages[0].query}
	node.SetDestinations(rest, shop, search)
	node.Reload()
	expectOutput(t, node.Command("refill", "--gap", "1", "--yes", "--output", "json"), 0, `"destination": "lts"`, `"result": "complete"`)
	expect.Equal(t, "the gaps", r.listedGaps(), "closed closed closed")
	for _, r.storage = range storages {
		r.waitCount("work_total", scrapes)
	}
}
