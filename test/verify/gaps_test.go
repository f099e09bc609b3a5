package verify

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// listedGaps returns the states of the cluster's final gaps: "closed open".
func (r *rig) listedGaps() string { return r.gapsListedBy(r.Nodes[0]) }

func (r *rig) gapsListedBy(node *harness.Node) string {
	var states []string
	for _, gap := range r.finalGaps(node) {
		states = append(states, gap.State)
	}
	return strings.Join(states, " ")
}

type listedGap struct {
	ID           int
	Group, State string
}

func (r *rig) finalGaps(node *harness.Node) []listedGap {
	_, text, err := node.Get("/api/v1/gaps")
	expect.NoError(r.t, err)
	var list struct{ Gaps []listedGap }
	expect.NoError(r.t, json.Unmarshal([]byte(text), &list))
	return slices.DeleteFunc(list.Gaps, func(gap listedGap) bool { return gap.ID == 0 })
}

func (r *rig) deliverWithListedGap() {
	r.deliver(func(n int, metric string) bool {
		if n == 10 && metric == "job:up:sum" {
			time.Sleep(2 * interval / 3) // scrapes that come all at once are an import, which has no gaps
		}
		return inGap(n, metric)
	})
}

// waitGapListed waits until every node lists one open gap. Followers apply the gap's entry later than the leader.
func (r *rig) waitGapListed() {
	r.t.Helper()
	for _, node := range r.Nodes {
		expect.EventuallyWithin(r.t, 2*time.Minute, "the gap in the list of "+node.ID, func() error {
			states := r.gapsListedBy(node)
			return expect.ErrorUnless(states == "open", "the gaps are %q", states)
		})
	}
}

func TestGapOfAnOutageIsClosedByRefill(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newOutage(t, startPrometheusStorage(t))
	r.waitGapListed()
	expectOutput(t, r.Nodes[0].Command("gap", "list"), 0, "shop")
	expectOutput(t, r.run("refill", "--until", "10s"), 0, "The storage is complete.", "Closed the parts of gaps")
	expect.Equal(t, "the gaps", r.listedGaps(), "closed")
}

// The cluster cannot know that the other server has nothing more for the gap.
func TestGapStaysOpenUntilAllServersAreRead(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newOutage(t, startVictoriaMetrics(t))
	r.waitGapListed()
	onlyA := r.Nodes[0].Command("refill", "--prometheus", r.a.url, "--query-url", r.storage.query, "--since", "1h", "--until", "10s")
	expectOutput(t, onlyA, 0, "The gaps of group shop stay open: it has the sources a and b")
	expect.Equal(t, "the gaps after one server", r.listedGaps(), "open")
	expectOutput(t, r.run("refill", "--until", "10s"), 0, "Closed the parts of gaps")
	expect.Equal(t, "the gaps after both", r.listedGaps(), "closed")
}

func TestGapStaysOpenUntilTheStorageShowsAllOfIt(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t))
	r.deliverWithListedGap()
	other := startPrometheusStorage(t) // it has the same gap, and the node does not write to it
	for n := range scrapes {
		isLeftOut := func(s prompb.TimeSeries) bool {
			return slices.Contains([]string{"secret_total", "debug_total", "latency"}, nameOf(s))
		}
		if !inGap(n, "") {
			write(t, other.write, withLabels(slices.DeleteFunc(r.scrape("a", n), isLeftOut), "cluster", "shop", "via", "lts"))
		}
	}
	r.waitGapListed()

	expectOutput(t, r.run("refill", "--query-url", other.query), 1, "does not return all samples that it has confirmed")
	expect.Equal(t, "the gaps while the storage does not show the samples", r.listedGaps(), "open")
	r.expectWhole()

	beforeItsEnd := r.timeOf("a", 60+gapScrapes-1).Format(time.RFC3339)
	expectOutput(t, r.run("refill", "--until", beforeItsEnd), 0, "Sent 0 samples", "extends beyond")
	expect.Equal(t, "the gaps while the last scrape is not compared", r.listedGaps(), "open")

	expectOutput(t, r.run("refill"), 0, "Sent 0 samples", "Closed the parts of gaps")
	expect.Equal(t, "the gaps", r.listedGaps(), "closed")
}
