package verify

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// These tests use VictoriaMetrics without deduplication, which shows every sample that it has got twice.

func TestTwoRefillsAtOnceSendEachSampleOnce(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	to := startVictoriaMetrics(t)
	s := &scene{rig: newRigOf(t, to, harness.NewCluster(t, 3, harness.DestinationAt("lts", to.write)))}
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.storeWithListedGap("a", always)
	var runs []*harness.Process
	for _, node := range s.Nodes {
		runs = append(runs, harness.Start(t, "refill-"+node.ID, harness.Binary(t), s.gapArgs("--yes", "--storage.path", node.Dir)...))
	}
	for _, run := range runs {
		expect.Equal(t, "the exit status", expect.Value(run.WaitExit(2*time.Minute)), 0)
	}
	expect.Equal(t, "the accepted samples", s.Destination("lts").Samples.Accepted, 2*scrapes)
	s.waitCount(`{cluster="shop"}`, 2*scrapes)
}

// The run without a refill shows that the test has a standby that catches up.
func TestStandbyAddsNothingAfterARefill(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	for _, isRefilled := range []bool{false, true} {
		t.Run(fmt.Sprint("refilled ", isRefilled), func(t *testing.T) {
			t.Parallel()
			to := startVictoriaMetrics(t)
			cluster := harness.NewCluster(t, 1, harness.DestinationAt("lts", to.write))
			s := &scene{rig: newRigOf(t, to, cluster.Set("sources", "failover_timeout", "10m"))}
			s.addTarget("app", "host")
			s.fillServers(always, always)
			s.storeWithListedGap("a", always)
			if isRefilled {
				result := s.refillGap("--match", `{job="app"}`, "--only-matching") // which closes no gap
				expectOutput(t, result, 0, "Sent 80 samples")
			}

			for n := range scrapes {
				s.send(s.Nodes[0].WriteURL(), "b", during(n, n+1), "cluster", "shop", "__replica__", "b")
			}
			time.Sleep(20 * time.Second) // a standby's samples are taken once none have come for six seconds
			expect.Equal(t, "the stored scrapes", len(expect.Value(to.storedTimes("work_total"))), scrapes)
		})
	}
}
