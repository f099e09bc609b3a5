package upgrade

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// addGapList adds the JSON fields of `gap list`, on the gaps that a release has written.
func (n Names) addGapList(t testing.TB, program, commit string) {
	s := NewScenario(t, 1)
	s.Nodes[0].Program = program
	s.Nodes[0].UnpackFixture(WithGaps(commit))
	s.Nodes[0].Start().WaitReady()
	n.addJSON(t, "gap list", s.Command("gap", "list", "--output", "json"))
}

// addVerifyAndRefill adds the JSON fields of these commands, for a storage that lacks five minutes of a server's scrapes.
func (n Names) addVerifyAndRefill(t testing.TB, program string) {
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "2h"})
	cluster := harness.NewCluster(t, 1, harness.DestinationAt("lts", storage.ReceiveURL()))
	node := cluster.Nodes[0]
	node.Program = program
	cluster.Start().WaitReady()
	writeURL := node.WriteURL() + "?highlander_group=g&highlander_source=a"
	source := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "a", WriteURL: writeURL})

	var scrapes []harness.Point // Prometheus does not pass them on, because they are older than its start
	begin := time.Now().Add(-21 * time.Minute)
	for i := range 80 {
		scrapes = append(scrapes, upAt(begin.Add(time.Duration(i)*15*time.Second)))
	}
	harness.WriteTo(t, source.ReceiveURL(), scrapes...)
	harness.WriteTo(t, writeURL, slices.Delete(scrapes, 20, 40)...)
	cluster.WaitDrained("lts")

	run := func(command, queryURL, wantResult string) {
		out, err := node.OwnCommand(command, "--prometheus", "http://"+source.Web, "--query-url", queryURL,
			"--since", "30m", "--output", "json")
		var got struct{ Result string }
		if json.Unmarshal([]byte(out), &got) != nil || got.Result != wantResult {
			t.Fatalf("%s: want the result %q, got %s, %v", command, wantResult, out, err)
		}
		n.addJSON(t, command, out)
	}
	queryURL := "http://" + storage.Web
	run("verify", queryURL+"/wrong", "failed")
	run("refill", queryURL+"/wrong", "failed")
	run("verify", queryURL, "findings")
	run("refill", queryURL, "complete")
}
