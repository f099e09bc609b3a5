package site

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The node in use and a single server stop together, as when their machine reboots. The storage has no out-of-order window.
func TestRebootLosesNothingThatASparePathHasBrought(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	cluster := harness.NewCluster(t, 3, harness.DestinationAt("lts", storage.ReceiveURL())).Start().WaitReady()
	var paths []string
	for _, n := range cluster.Nodes {
		paths = append(paths, n.WriteURL()+"?highlander_group=g&highlander_source=a&highlander_path="+n.ID)
	}
	server := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "a", Targets: []string{storage.Web}, WriteURL: paths[0], MoreWriteURLs: paths[1:],
	})
	for reboot := range 3 {
		time.Sleep(25 * time.Second)
		inUse := cluster.Node(pathInUse(t, cluster))
		if reboot == 1 {
			cluster.MakeLeader(inUse)
		}
		inUse.Stop()
		time.Sleep(2 * time.Second)
		sentUpTo := time.Now()
		time.Sleep(2 * time.Second)
		if reboot == 2 {
			server.Process.Kill() // so it is back before its path counts as silent
		} else {
			server.Stop()
		}
		inUse.Start().WaitReady()
		server.Start()

		query := fmt.Sprintf(`sum(count_over_time(go_gc_duration_seconds[12s] @ %d))`, sentUpTo.Unix())
		want := expect.Value(harness.Query("http://"+server.Web, query))
		expect.EventuallyWithin(t, 2*time.Minute, "the server's last samples", func() error {
			got, err := harness.Query("http://"+storage.Web, query)
			return errors.Join(err, expect.ErrorUnless(len(got) == 1 && slices.Equal(got, want), "%v of %v", got, want))
		})
		t.Logf("reboot %d: the storage has all %v samples", reboot+1, want)
	}
	expect.Equal(t, "samples that the storage has refused", cluster.Destination("lts").NotDelivered(), 0)
}

func pathInUse(t *testing.T, cluster *harness.Cluster) string {
	var status struct {
		Groups []struct {
			Switchovers []struct {
				Epoch  int
				ToPath string `json:"to_path"`
			}
		}
	}
	expect.NoError(t, json.Unmarshal([]byte(cluster.Leader().Command("status", "--output", "json").Stdout), &status))
	epoch, path := 0, ""
	for _, g := range status.Groups {
		for _, s := range g.Switchovers {
			if s.Epoch > epoch {
				epoch, path = s.Epoch, s.ToPath
			}
		}
	}
	return path
}
