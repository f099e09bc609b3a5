package fills

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// startRigWithWindow is startRig for one node, and a Prometheus that takes late samples.
func startRigWithWindow(t *testing.T, p pace) *rig {
	r := &rig{pace: p, vm: harness.StartVictoriaMetrics(t), exporter: startExporter(t)}
	r.receiver = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "receiver", OutOfOrderWindow: "2h"})
	r.Cluster = harness.NewCluster(t, 1,
		harness.DestinationAt("vm", r.vm.WriteURL()), harness.DestinationAt("tsdb", r.receiver.ReceiveURL()))
	r.Set("sources", "failover_timeout", p.failover.String()).Set("sources", "max_lag", p.maxLag.String())
	r.Start().WaitReady()
	return r
}

// a restarts while the node is down. b has the period, and sends it long after a has resumed. Then a tool writes an hour
// of a new recording rule with b's URL.
func TestLateBatchesCloseWhatCanBeClosed(t *testing.T) {
	harness.OnlyForRelease(t)
	atBothPaces(t, func(t *testing.T, p pace) {
		r := startRigWithWindow(t, p)
		a, b := r.startPair("late")
		r.waitScrapes(a, 4, "late") // so that the group has a rhythm
		began, node := time.Now(), r.Nodes[0]
		r.WaitDrained("vm")
		node.Stop()
		b.isConnected.Store(false)
		time.Sleep(14 * p.interval)
		a.process.Kill()
		a.start()
		node.Start().WaitReady()
		r.waitScrapes(a, 0, "late")
		time.Sleep(36 * time.Second)
		b.isConnected.Store(true)
		expect.EventuallyWithin(t, 2*time.Minute, "a gap that late batches have closed", func() error {
			time.Sleep(time.Second)
			out := node.Command("gap", "list", "-o", "json").Stdout
			return expect.ErrorUnless(containsAll(out, []string{`"closed"`, "late_batches"}), "%s", out)
		})

		var hour []harness.Point
		for minutes := int64(60); minutes > 0; minutes-- {
			point := harness.NewPoint("__name__", "job:new:sum", "job", "imported")
			point.Time -= minutes * 60_000
			hour = append(hour, point)
		}
		status, answer, err := node.Post("/api/v1/write?highlander_group=late&highlander_source=b", "", harness.EncodeV1(hour))
		expect.NoError(t, err)
		expect.Equal(t, "response to the import: "+answer, status, http.StatusAccepted)
		r.waitScrapes(a, 1, "late")
		for name, web := range map[string]string{"Prometheus": r.receiver.Web, "VictoriaMetrics": r.vm.Web} {
			expect.Eventually(t, "the import in "+name, func() error {
				n, err := harness.CountSamples("http://"+web, "job:new:sum")
				return expect.ErrorUnless(n == len(hour), "%d samples; %v", n, err)
			})
			resets, err := harness.Query("http://"+web, "sum(resets(clock_total[1h]))")
			expect.NoError(t, err)
			expect.Equal(t, "resets in "+name, fmt.Sprint(resets), "[0]")
		}
		g, _ := r.Status().Group("late")
		expect.Equal(t, "current source", g.Current, "a")
		r.finish(began, b, a).expectWhole("late")
	})
}
