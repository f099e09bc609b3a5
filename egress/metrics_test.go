package egress_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestMetricsPassPromlint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRig(t, nil)
		reg := prometheus.NewPedanticRegistry()
		e := c.egressWith(egress.Options{Registerer: reg}, to("lts"))
		c.lead(e)
		c.batch("", 1, "a")
		c.drained(t, "lts")
		series := func() int { return expect.Value(testutil.GatherAndCount(reg)) }
		if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 || series() == 0 {
			t.Errorf("%d series: %v %v", series(), problems, err)
		}
		expect.NoError(t, e.Reload(nil))
		synctest.Wait()
		c.operate(&fsm.DestinationOp{Op: fsm.OpForget, Name: "lts", Time: 1})
		expect.EventuallyTrue(t, "no series of a forgotten destination", func() bool { return series() == 0 })
	})
}

// A node that no longer leads knows no refused series. The maximum of all nodes would show them for ever.
func TestDeposedLeaderShowsNoRefusedSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRig(t, refuseSeries("bad"))
		reg := prometheus.NewRegistry()
		stop := c.lead(c.egressWith(egress.Options{Registerer: reg}, to("lts")))
		c.batch("", 1, "bad", "good")
		c.drained(t, "lts")
		refused := func() float64 { return expect.Value(reg.Gather())[0].Metric[0].Gauge.GetValue() } // its name is the first
		expect.EventuallyTrue(t, "a refused series", func() bool { return refused() == 1 })
		stop()
		expect.Equal(t, "refused series", refused(), 0)
	})
}

// The speed of a destination is that of its last successful requests. Failed requests do not change it.
func TestSpeedFollowsRecentRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		s.latency = time.Second
		e := c.egress(to("lts"))
		c.lead(e)
		c.batchOfSize(1000)
		c.drained(t, "lts")
		s.program(func(*write) answer { return answer{status: 503} })
		c.batchOfSize(9000)
		awaitState(t, e, egress.Retrying)
		expect.Equal(t, "bytes per second", statusOf(e, "lts").Speed, 1000)
		s.program(nil)
		c.drained(t, "lts")
		for range 99 {
			c.batchOfSize(9000)
			c.drained(t, "lts")
		}
		if got := statusOf(e, "lts").Speed; got < 8900 || got > 9000 {
			t.Errorf("%d bytes per second, want about 9000", got)
		}
	})
}
