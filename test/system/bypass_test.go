package system

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// While five minutes wait in the log, the servers write to a Prometheus without a window directly. One pod has ended.
func TestBypassedBacklogIsHeldAtARealStorage(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "strict"})
	c := harness.NewCluster(t, 1, harness.DestinationAt("lts", storage.ReceiveURL())).Start().WaitReady()
	n := c.Nodes[0]
	scrape := func(pods int, at time.Time) (points []harness.Point) {
		for pod := range pods {
			p := harness.NewPoint("__name__", "work", "pod", fmt.Sprint(pod))
			p.Time = at.UnixMilli()
			points = append(points, p)
		}
		return points
	}
	waitGaps(t, n, "No gaps since")
	n.Must("destination", "pause", "lts")
	c.WaitDestination("lts", "to be paused", func(d harness.Destination) bool { return d.State == "paused" })
	begin := time.Now().Add(-5 * time.Minute)
	for i := range 20 {
		at := begin.Add(time.Duration(i) * 15 * time.Second)
		harness.WriteTo(t, n.WriteURL()+"?highlander_group=g&highlander_source=a", scrape(21, at)...)
	}
	harness.WriteTo(t, storage.ReceiveURL(), scrape(20, time.Now())...)
	time.Sleep(11 * time.Second) // what is refused as soon as it arrives is no backlog
	n.Must("destination", "resume", "lts")
	c.WaitDrained("lts")

	expect.Equal(t, "samples of the ended pod", expect.Value(harness.CountSamples("http://"+storage.Web, `work{pod="20"}`)), 20)
	if held := expect.Value(n.Metrics()).Sum("highlander_destination_held_samples"); held != 400 {
		t.Fatalf("%v samples are held, want 400", held)
	}
	c.WaitStatus("a problem", func(s harness.Status) error {
		return expect.ErrorUnless(s.Problem("samples_too_old").Kind != "", "%+v", s.Problems)
	})
}
