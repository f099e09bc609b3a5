package system

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// waitProblem waits until every running node shows a problem of this kind in status and metrics. If there is false, it waits until no node
// shows one.
func waitProblem(r *harness.Rig, kind string, there bool) (p harness.Problem) {
	r.WaitEverywhere(fmt.Sprintf("problem %s: %t", kind, there), func(s harness.Status) error {
		p = s.Problem(kind)
		return expect.ErrorUnless((p.Kind != "") == there, "problems %+v", s.Problems)
	})
	r.WaitMetrics(fmt.Sprintf("problem %s: %t", kind, there), func(m harness.Metrics) error {
		count := m.Sum("highlander_problem", "kind", kind)
		return expect.ErrorUnless((count > 0) == there, "%v of them are counted", count)
	})
	return p
}

// Every node shows the same problems, with the same start time also after the leader has died. The cluster logs one line when a problem
// begins.
func TestEveryNodeShowsTheSameProblems(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	first := r.Leader()
	for _, n := range r.Nodes {
		for _, line := range strings.Split(n.Process.Output(), "\n") {
			// On a slow machine it is a problem for a while that there is no leader yet.
			if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") && !strings.Contains(line, "kind=no_majority") {
				t.Errorf("a healthy first start warns: %s", line)
			}
		}
	}
	other := r.Others(first)[0]
	other.Set("sources", "max_lag", "17m")
	other.Reload()
	before := waitProblem(r, "configuration_differs", true)
	if before.Severity != "warning" || before.Action == "" || time.Since(before.Since) > time.Hour {
		t.Errorf("%+v", before)
	}
	expect.Eventually(t, "one line in all logs", func() error {
		const line = `component=server kind=configuration_differs action=`
		count := 0
		for _, n := range r.Nodes {
			count += strings.Count(n.Process.Output(), line)
		}
		return expect.ErrorUnless(count == 1 || count > 1 && r.LeaderChanged(), "%d times %q", count, line)
	})
	first.Kill()
	r.Status()
	if now := waitProblem(r, "configuration_differs", true); !now.Since.Equal(before.Since) {
		t.Errorf("since %s, and after the leader's death since %s", before.Since, now.Since)
	}
}

// Two real Prometheus servers write from one address without names, so highlander takes them for one source. The status reports this, and
// says what to do. When the servers have names, the problem ends.
func TestUnnamedServersBehindOneAddressAreReported(t *testing.T) {
	r := harness.NewRig(t, 1).Start()
	n := r.Nodes[0]
	exporter := harness.StartExporter(t, 10)
	unshare := []string{"unshare", "--uts"}
	if os.Geteuid() != 0 {
		unshare = append(unshare, "--user", "--map-root-user")
	}
	if out, err := exec.Command(unshare[0], slices.Concat(unshare[1:], []string{"true"})...).CombinedOutput(); err != nil {
		expect.Missing(t, "no namespace for a host name here: %v: %s", err, out)
	}
	server := func(name, query string) *harness.Prometheus {
		return harness.StartPrometheus(t, harness.PrometheusOptions{
			Name: name, Targets: []string{exporter.Address}, WriteURL: n.WriteURL() + query,
			// Two servers with one host name scrape at the same moment, and then send the same requests.
			Prefix: slices.Concat(unshare, []string{"sh", "-c", `hostname "$0" && exec "$@"`, name}),
		})
	}
	// If they happen to scrape half an interval apart, or the machine is busy, their times look like those of one. Another host name has
	// another moment.
	one, two := server("one", ""), server("two", "")
	for _, name := range []string{"three", "four", "five"} {
		if expect.Poll(expect.Patience/3, func() error {
			s, err := n.Status()
			return errors.Join(err, expect.ErrorUnless(s.Problem("source_unnamed").Kind != "", "none yet"))
		}) == nil {
			break
		}
		two.Stop()
		two = server(name, "")
	}
	p := waitProblem(r, "source_unnamed", true)
	if p.Severity != "warning" || !strings.Contains(p.Action, "?highlander_group=NAME&highlander_source=a") {
		t.Errorf("%+v", p)
	}
	one.Stop()
	two.Stop()
	server("a", "?highlander_group=g&highlander_source=a")
	server("b", "?highlander_group=g&highlander_source=b")
	waitProblem(r, "source_unnamed", false)
	r.WaitStatus("a pair", func(s harness.Status) error {
		g, _ := s.Group("g")
		return expect.ErrorUnless(len(g.Sources) == 2 && len(s.Problems) == 0, "%+v %+v", g, s.Problems)
	})
}

// A node that starts reads its backlog from the disk. That is no growth: the node must not say that its log will be full soon.
func TestRestoredBacklogIsNoGrowth(t *testing.T) {
	r := harness.NewRig(t, 1).Start()
	r.Storage.Down()
	r.Source("a").Burst(10)
	n := r.Leader()
	n.Stop()
	n.Start().WaitReady()
	time.Sleep(2 * time.Second) // a backlog counts as grown after a second
	_, status, err := n.Get("/api/v1/status")
	expect.NoError(t, err)
	expect.Equal(t, "the status has a time until the log is full", strings.Contains(status, "time_to_full_seconds"), false)
	r.Storage.Up()
	r.Finish()
}
