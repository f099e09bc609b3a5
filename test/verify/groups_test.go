package verify

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// addPair returns a scene for another pair of servers, with the same node and storage.
func (s *scene) addPair(group string) *scene {
	other := &scene{rig: new(*s.rig), lines: s.lines}
	start := func(name string) *server {
		config := s.configOf(name)
		config["global"] = harness.Map{"external_labels": harness.Map{"cluster": group, "__replica__": name}}
		return startServer(s.t, group+"-"+name, "", config)
	}
	other.a, other.b = start("a"), start("b")
	return other
}

// The pairs shop and lab each have a gap. The destination drops the pair sandbox.
func TestGroupsAreJudgedOneByOne(t *testing.T) {
	t.Parallel()
	to := startPrometheusStorage(t)
	destination := to.queryableAs("lts")
	destination["write_relabel_configs"] = []harness.Map{{"action": "drop", "source_labels": []string{"cluster"}, "regex": "sandbox"}}
	shop := &scene{rig: newRigWithoutPast(t, to, destination)}
	shop.addTarget("app", "host")
	lab, sandbox, node := shop.addPair("lab"), shop.addPair("sandbox"), shop.Nodes[0]
	var servers []string
	for _, s := range []*scene{sandbox, shop, lab} {
		s.fillServers(always, always)
		servers = append(servers, s.a.url, s.b.url)
	}
	node.Set("verify", "prometheus", servers)
	node.Reload()
	for n := range scrapes {
		if n == 10 {
			time.Sleep(2 * interval / 3) // scrapes that come all at once are an import, which has no gaps
		}
		isDue := func(k int, set labels.Labels) bool { return k == n && except(gapFrom, gapTo)(n, set) }
		for _, group := range []string{"shop", "lab", "sandbox"} {
			shop.send(node.WriteURL(), "a", isDue, "cluster", group, "__replica__", "a")
		}
	}
	shop.WaitDrained("lts")
	ids := map[string]string{}
	expect.EventuallyWithin(t, 2*time.Minute, "a gap of each group", func() error {
		for _, gap := range shop.finalGaps(node) {
			ids[gap.Group] = fmt.Sprint(gap.ID)
		}
		return expect.ErrorUnless(len(ids) == 3, "the gaps are %v", ids)
	})

	expectOutput(t, node.Command("verify", "--since", "2h"), 1, "team/shop findings 2 every series 320", "team/lab missing",
		"Group team/sandbox was not compared: relabelling rules", "highlander refill --since")
	expectOutput(t, node.Command("verify", "--since", "2h", "--group", "lab"), 1, "(group lab, tenant team)", "--group lab")
	expectOutput(t, node.Command("refill", "--gap", ids["lab"], "--prometheus", lab.b.url, "--prometheus", lab.b.url+"/"), 1,
		"led to the same server", "No server was read for source a of group team/lab", "The gaps of group lab stay open")

	expectOutput(t, node.Command("refill", "--gap", ids["sandbox"], "--gap", ids["lab"]), 1,
		"The refill is not complete for gap "+ids["sandbox"]+".", "nothing to compare")
	for _, changed := range []string{`"changed": true`, `"changed": false`} {
		expectOutput(t, node.Command("refill", "--gap", ids["lab"], "--gap", ids["shop"], "--output", "json"), 0, changed)
	}
	shop.waitCount("work_total", 2*scrapes)
	open := slices.DeleteFunc(shop.finalGaps(node), func(gap listedGap) bool { return gap.State == "closed" })
	expect.Equal(t, fmt.Sprint("whether only sandbox is in ", open), len(open) == 1 && open[0].Group == "sandbox", true)
	expectOutput(t, node.Command("verify", "--since", "2h"), 0, "The storage is complete. In the compared groups, that",
		"1 group with nothing to compare: team/sandbox.")
	expectOutput(t, node.Command("status", "--wide"), 0, "in 2 of 3 groups")
	expectOutput(t, node.Command("verify", "--group", "shopp"), 1, "none of these servers writes to group shopp")
	expect.Equal(t, "a mistyped group counts as a failed run", strings.Contains(node.Must("status"), "failed"), false)

	node.Set("verify", "prometheus", servers[:4])
	node.Reload()
	shop.send(node.WriteURL(), "a", func(k int, _ labels.Labels) bool { return k == scrapes-1 }, "cluster", "lab", "__replica__", "a")
	expectOutput(t, node.Command("verify", "--since", "2h"), 0, "It does not cover group team/lab, whose servers")
}
