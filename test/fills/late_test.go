package fills

import (
	"fmt"
	"math"
	"net/http"
	"strings"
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

func (r *rig) waitGapClosed() {
	expect.EventuallyWithin(r.T, 2*time.Minute, "a gap that late batches have closed", func() error {
		time.Sleep(time.Second)
		out := r.Nodes[0].Command("gap", "list", "-o", "json").Stdout
		return expect.ErrorUnless(containsAll(out, []string{`"closed"`, "late_batches"}), "%s", out)
	})
}

type gapCause string

const (
	stoppedNode gapCause = "stopped node"
	partition   gapCause = "partition"
)

// leaveGap blocks all writes for the duration of outage, and restarts a meanwhile. It returns long after a has resumed.
func (r *rig) leaveGap(a, b *server, cause gapCause, outage func()) (began time.Time) {
	r.waitScrapes(a, 4, "late") // so that the group has a rhythm
	began = time.Now()
	r.WaitDrained("vm")
	if cause == stoppedNode {
		r.Nodes[0].Stop()
	}
	a.isConnected.Store(false)
	b.isConnected.Store(false)
	outage()
	a.process.Kill()
	a.cannotSupply(began, time.Now())
	a.start()
	a.isConnected.Store(true)
	if cause == stoppedNode {
		r.Nodes[0].Start().WaitReady()
	}
	r.waitScrapes(a, 0, "late")
	b.cannotSupply(time.Now(), time.Now().Add(time.Hour)) // it is too late for fills until it has caught up
	time.Sleep(36 * time.Second)
	b.isConnected.Store(true)
	return began
}

// a restarts while the node is down. b has the period, and sends it long after a has resumed. Then a tool writes an hour
// of a new recording rule with b's URL.
func TestLateBatchesCloseWhatCanBeClosed(t *testing.T) {
	harness.OnlyForRelease(t)
	atBothPaces(t, func(t *testing.T, p pace) {
		r := startRigWithWindow(t, p)
		a, b := r.startPair("late")
		began, node := r.leaveGap(a, b, stoppedNode, func() { time.Sleep(14 * p.interval) }), r.Nodes[0]
		r.waitGapClosed()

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

// Each target lists a pod until the middle of the gap, as kube-state-metrics does.
func TestSeriesThatEndInAGapReachTheStorage(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	for _, cause := range []gapCause{stoppedNode, partition} {
		t.Run(string(cause), func(t *testing.T) {
			t.Parallel()
			endSeriesInGap(t, cause)
		})
	}
}

func endSeriesInGap(t *testing.T, cause gapCause) {
	r := startRigWithWindow(t, quick)
	r.exporter.set("late", func(*http.Request, string, int) (string, bool) { return "pod_info 1\n", true })
	a, b := r.startPair("late")
	began := r.leaveGap(a, b, cause, func() {
		time.Sleep(10 * r.interval)
		r.exporter.set("late", nil)
		time.Sleep(4 * r.interval)
	})
	r.waitGapClosed()
	o := r.finish(began, b, a)
	o.expectWhole("late")
	from := o.from + 3*o.interval
	scraped := o.servers["b"].count(from, o.until, "pod_info")
	expect.Equal(t, "b has scraped the pods", scraped > 0, true)
	for name, stored := range o.storages {
		t.Logf("FIGURES %s: %d of %d samples", name, stored.count(from, o.until, "pod_info"), scraped)
		expect.Equal(t, "samples in "+name, stored.count(from, o.until, "pod_info"), scraped)
		for series, samples := range stored.matching("pod_info") {
			expect.Equal(t, series+" has ended in "+name, math.IsNaN(samples[len(samples)-1].value), true)
		}
	}
}

// b's first path has dropped the start of the gap, delivers the rest, and fails. Its second path has the whole gap.
func TestGapClosesThroughAnotherPath(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := startRigWithWindow(t, quick)
	j := job{name: "late", targets: numbers(0, 20)}
	a := r.startServer("a", 0, j)
	j.paths = []string{"1", "2"}
	b := r.startServer("b", 0, j)
	r.connect(a, b, "late")
	began := r.leaveGap(a, b, stoppedNode, func() {
		b.statusByPath.Store(&map[string]int{"1": http.StatusBadRequest})
		time.Sleep(12 * r.interval)
		b.statusByPath.Store(&map[string]int{"2": http.StatusBadGateway})
		time.Sleep(3 * r.interval)
	})
	expect.EventuallyWithin(t, 3*time.Minute, "late samples of the first path", func() error {
		time.Sleep(time.Second)
		return expect.ErrorUnless(strings.Contains(r.Nodes[0].Process.Output(), "stored as late batches"), "there are none")
	})
	b.statusByPath.Store(&map[string]int{"1": http.StatusBadGateway})
	r.waitGapClosed()
	r.finish(began, b, a).expectWhole("late")
}

// The Prometheus that receives the samples has no out-of-order window, so it refuses the late batches. Most series
// continue, as at a real site. Otherwise a search of the refused batches would find and deliver the pods' samples.
func TestSeriesThatEndInAGapDisappearFromAStorageWithoutAWindow(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := startRig(t, 1, defaults) // with short intervals, the markers are due before the late batches are written
	var lasting strings.Builder
	for i := range 300 {
		fmt.Fprintf(&lasting, "level{sensor=\"%d\"} 1\n", i)
	}
	expose := func(lines string) {
		r.exporter.set("late", func(*http.Request, string, int) (string, bool) { return lines, true })
	}
	expose("pod_info 1\n" + lasting.String())
	a, b := r.startPair("late")
	countVisible := func() int {
		return len(expect.Value(harness.Query("http://"+r.receiver.Web, "pod_info")))
	}
	r.leaveGap(a, b, partition, func() {
		expect.Equal(t, "visible pods before they end", countVisible(), 20)
		time.Sleep(40 * time.Second)
		expose(lasting.String())
		time.Sleep(2 * r.interval)
	})
	r.waitGapClosed()
	// Without stale markers, the pods would disappear five minutes after the start of the gap.
	expect.EventuallyWithin(t, time.Minute, "the pods to disappear", func() error {
		time.Sleep(time.Second)
		visible := countVisible()
		return expect.ErrorUnless(visible == 0, "%d of 20 are visible", visible)
	})
}
