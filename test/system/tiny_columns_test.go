package system

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/situations"
)

func TestBacklogOfTinyColumnsReachesARealStorage(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	c := harness.NewCluster(t, 1, harness.DestinationAt("lts", storage.ReceiveURL())).Start().WaitReady()
	storage.Stop()
	sent := 0
	write := func(seed uint64) {
		time.Sleep(2 * time.Millisecond)
		var points []harness.Point
		now := time.Now().UnixMilli()
		for i, v := range situations.ValuesForTinyColumns(seed) {
			p := harness.NewPoint("__name__", "tiny", "i", fmt.Sprint(i))
			p.Time = now
			p.Value = v
			points = append(points, p)
		}
		harness.WriteTo(t, c.Nodes[0].WriteURL(), points...)
		sent += len(points)
	}
	expect.EventuallyWithin(t, 3*time.Minute, "the backlog to be stored in columns", func() error {
		time.Sleep(time.Second)
		write(0)
		return expect.ErrorUnless(strings.Contains(c.Nodes[0].Must("wal", "dump"), "columns"), "it is not")
	})
	for seed := range uint64(200) {
		write(seed)
	}
	storage.Start()
	c.WaitDrained("lts")
	expect.Equal(t, "stored samples", expect.Value(harness.CountSamples("http://"+storage.Web, "tiny")), sent)
	t.Logf("%d samples are stored", sent)
}
