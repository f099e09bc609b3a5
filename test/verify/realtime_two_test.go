//go:build realtime

package verify

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// All nodes die while both servers restart. This takes 25 minutes.
func TestGapClosesAtTwoStorages(t *testing.T) {
	t.Run("both are up", func(t *testing.T) {
		t.Parallel()
		s := newTwoStorageOutage(t)
		s.waitForGapStates(20*time.Minute, "closed closed")
		s.expectRestored()
	})
	t.Run("the first is down when the refill is due", func(t *testing.T) {
		t.Parallel()
		s := newTwoStorageOutage(t)
		time.Sleep(12 * time.Minute)
		s.first.process.Terminate(t)
		s.waitForGapStates(8*time.Minute, "closed open")
		s.waitPrinted(time.Minute, "Gap 2 at first is waiting: the destination is not delivering", "gap", "list")
		s.first.start()
		s.waitForGapStates(8*time.Minute, "closed closed")
		s.expectRestored()
	})
}

// twoStorageOutage is a cluster with one gap, and two destinations: first is a Prometheus, and second is VictoriaMetrics.
type twoStorageOutage struct {
	*rig
	first    *server
	storages map[string]storage
	died     float64 // in seconds
}

func newTwoStorageOutage(t *testing.T) *twoStorageOutage {
	first, pods := startStorageServer(t), churnPods(t, 10, time.Minute)
	s := &twoStorageOutage{first: first, storages: map[string]storage{"first": first.asStorage(), "second": startVictoriaMetrics(t)}}
	s.rig = &rig{t: t, Cluster: harness.NewCluster(t, 3, s.storages["first"].queryableAs("first"), s.storages["second"].queryableAs("second"))}
	var turn atomic.Int64
	balancer := proxyTo(t, func([]byte) string { return s.Nodes[turn.Add(1)%3].Web })
	start := func(name string) *server {
		return startServer(t, name, "", harness.Map{
			"global": harness.Map{
				"scrape_interval": liveInterval.String(), "external_labels": harness.Map{"cluster": "shop", "__replica__": name},
			},
			"scrape_configs": []harness.Map{{"job_name": "pods", "file_sd_configs": []harness.Map{{"files": []string{pods}}}}},
			"remote_write":   []harness.Map{{"url": balancer + "/api/v1/write"}},
		})
	}
	s.a, s.b = start("a"), start("b")
	s.Set("verify", "prometheus", []string{s.a.url, s.b.url}).Set("verify", "every", "5m").Set("verify", "refill_gaps", true)
	s.Start().WaitReady()
	time.Sleep(3 * time.Minute)

	s.Kill()
	s.died = float64(time.Now().Unix())
	time.Sleep(90 * time.Second)
	for _, source := range []*server{s.a, s.b} {
		source.process.Terminate(t)
		source.start()
		time.Sleep(15 * time.Second)
	}
	s.Start().WaitReady()
	s.waitPrinted(5*time.Minute, "Gap 1 at second is waiting: it ended less than 15 minutes ago", "gap", "list")
	return s
}

func (s *twoStorageOutage) waitForGapStates(within time.Duration, want string) {
	s.t.Helper()
	expect.EventuallyWithin(s.t, within, "the states of the gaps", func() error {
		time.Sleep(2 * time.Second)
		got := s.listedGaps()
		return expect.ErrorUnless(got == want, "they are %q:\n%s", got, s.Nodes[0].Command("gap", "list").Stdout)
	})
}

func (s *twoStorageOutage) expectRestored() {
	for name, to := range s.storages {
		s.storage = to
		s.expectEachIntervalOnce(s.died-60, s.died+180)
		// Unlike Prometheus, VictoriaMetrics keeps a sample that is sent twice.
		inGap := fmt.Sprintf("/api/v1/query?nocache=1&time=%.0f&query=max(count_over_time(clock_total[60s]))", s.died+80)
		most := string(expect.Value(request("GET", to.query+inGap, nil)))
		isOnce := strings.Contains(most, `"12"]`) || strings.Contains(most, `"13"]`)
		expect.Equal(s.t, "whether no series has more than one sample per scrape in "+most, isOnce, true)

		s.waitPrinted(10*time.Minute, name+" is verified from", "status", "--wide")
		expect.EventuallyWithin(s.t, 10*time.Minute, "the end of the findings at "+name, func() error {
			time.Sleep(time.Second)
			_, metrics, err := s.Nodes[0].Get("/metrics")
			isResolved := strings.Contains(metrics, fmt.Sprintf("highlander_verify_findings{destination=%q} 0", name))
			return expect.ErrorUnless(isResolved, "they remain, %v", err)
		})
	}
}
