package system

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// Real storages have every sample after three outages, of which the later ones begin while the first backlog drains,
// and after a leader's death.
func TestNewestFirstCostsRealStoragesNoSample(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	t.Run("VictoriaMetrics", func(t *testing.T) {
		t.Parallel()
		vm := harness.StartVictoriaMetrics(t, "-dedup.minScrapeInterval=1ms", "-search.disableCache")
		overtakeThreeTimes(t, vm.Web, vm.WriteURL(), "")
	})
	t.Run("Prometheus", func(t *testing.T) {
		t.Parallel()
		p := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "3h"})
		overtakeThreeTimes(t, p.Web, p.ReceiveURL(), "3h")
	})
}

func overtakeThreeTimes(t *testing.T, web, writeURL, window string) {
	const series, scrapes, step = 100, 5400, time.Second // 90 minutes, which is more than a head takes without a window
	storage := expect.Value(url.Parse(writeURL))
	link := badlink.Start(t, storage.Host, badlink.Options{BytesPerSecond: 20_000, RoundTrip: 30 * time.Millisecond})
	link.Down()
	storage.Host = link.Address()
	to := harness.DestinationAt("lts", storage.String())
	to["newest_first"], to["remote_timeout"] = true, "20s"
	if window != "" {
		to["out_of_order_time_window"] = window
	}
	r := harness.RigOf(&harness.Storage{Name: "lts", Log: &history.Log{}}, harness.NewCluster(t, 3, to))
	r.Set("sources", "failover_timeout", "10m").Start()
	source := r.Source("a")
	source.Series, source.Step, source.Base = series, step, time.Now().Add(-scrapes*step).Truncate(step)
	source.Burst(scrapes)
	source.Start()

	for outage := range 3 {
		link.Down()
		source.WaitAccepted(20)
		source.WaitAccepted(20)
		if outage == 1 {
			leader := r.Leader()
			leader.Kill()
			r.Leader()
			leader.Start().WaitUp()
		}
		link.Up()
		back := time.Now()
		// One series would not do: the check of the window sends it up to the present before the jump.
		expect.EventuallyWithin(t, 2*time.Minute, "a new sample of each series beside the overtaken backlog", func() error {
			fresh, err := harness.Query("http://"+web, fmt.Sprintf(`count(timestamp(numbered_total) >= %d)`, back.Unix()))
			areAllFresh := len(fresh) == 1 && int(fresh[0]) == series
			return errors.Join(err, expect.ErrorUnless(areAllFresh, "%v of %d series have a new sample", fresh, series))
		})
		status := strings.Join(strings.Fields(r.Leader().Command("status").Stdout), " ")
		if !strings.Contains(status, "New samples are sent first") || !strings.Contains(status, "The storage is still missing") {
			t.Fatalf("after outage %d, no overtaken backlog is left: %s", outage+1, status)
		}
	}
	source.Stop()
	want := series * int(source.Accepted.Load())
	expect.EventuallyWithin(t, 10*time.Minute, "every sample", func() error {
		d := r.Destination("lts")
		if d.Backlog.Entries > 0 {
			return fmt.Errorf("%d samples wait", d.Backlog.Samples)
		}
		counts, err := harness.Query("http://"+web, `sum(count_over_time(numbered_total[3h]))`)
		isWhole := len(counts) == 1 && int(counts[0]) == want && d.NotDelivered() == 0
		return errors.Join(err, expect.ErrorUnless(isWhole, "the storage has %v of %d; %+v", counts, want, d.Samples))
	})
	t.Logf("the storage has all %d samples", want)
}
