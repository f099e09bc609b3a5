package verify

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestSeriesThatIsRefusedAllTheTimeHoldsUpNoRefill(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startPrometheusStorage(t))
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.storeWithListedGap("a", always)

	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(50 * time.Millisecond) {
			write(t, s.Nodes[0].WriteURL(), withLabels([]prompb.TimeSeries{
				sample(labels.FromStrings("__name__", "live"), time.Now(), 1),
				sample(labels.FromStrings("__name__", "stuck"), time.Now().Add(-5*time.Hour), 1),
			}, "cluster", "shop", "__replica__", "a"))
		}
	})
	s.waitStored("live", func(times []float64) bool { return len(times) > 40 })
	expectOutput(t, s.refillGap(), 0, "Sent 80 samples")
	expect.Equal(t, "the first gap", strings.Fields(s.listedGaps())[0], "closed")
	s.waitCount("work_total", scrapes)
}

func TestVerifyWaitsForAServerThatRestarts(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startVictoriaMetrics(t))
	s.addTarget("app", "host")
	s.fillServers(always, always)
	s.store("a", always)
	s.b.process.Terminate(t)
	verify := harness.Start(t, "verify", harness.Binary(t), append([]string{"verify"}, s.flags()...)...)
	time.Sleep(10 * time.Second)
	s.b.start()
	expect.Equal(t, "the exit status", expect.Value(verify.WaitExit(time.Minute)), 0)
}
