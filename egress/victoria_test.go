package egress_test

import (
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

func TestStatusHasTheMistakesOfAVictoriaMetricsSetup(t *testing.T) {
	run(t, "a flag and an account", func(t *testing.T) {
		c, s := newRig(t, func(*write) answer { return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}} })
		s.readsZstd, s.flagsPage = true, `-streamAggr.dedupInterval="30s"`
		series := []string{"a", "b"}
		d := withDefaults()
		d.URL = "http://" + storageAddress + "/insert/0/prometheus/api/v1/write"
		d.Headers = map[string]string{"AccountID": "7"}
		e := c.egress(d)
		c.lead(e)
		c.scrapeFor(time.Minute, series)
		expect.Equal(t, "flag", statusOf(e, "lts").StreamDedupFlag, "-streamAggr.dedupInterval=30s")
		expect.Equal(t, "header", statusOf(e, "lts").OverriddenTenant, "AccountID: 7")

		s.mu.Lock()
		s.flagsPage = ""
		s.mu.Unlock()
		c.scrapeFor(6*time.Minute, series)
		expect.Equal(t, "flag after its removal", statusOf(e, "lts").StreamDedupFlag, "")
		time.Sleep(11 * time.Minute)
		expect.Equal(t, "header after the last request", statusOf(e, "lts").OverriddenTenant, "")
	})
}

func TestVictoriaMetricsGetsMetadataAgainAfterItsRestart(t *testing.T) {
	run(t, "a vmagent as the source", func(t *testing.T) {
		received := 0
		up := func(w *write) answer {
			received += int(w.counts.Metadata)
			return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}}
		}
		c, s := newRig(t, up)
		s.startPage = "Single-node VictoriaMetrics"
		c.lead(c.egress(withDefaults()))
		metadataOf := func(scrapes int) int {
			for range scrapes {
				now := []prompb.Sample{{Timestamp: time.Now().UnixMilli()}}
				c.write("", &prompb.WriteRequest{
					Timeseries: []prompb.TimeSeries{{Labels: labelsOf("m"), Samples: now}},
					Metadata:   []prompb.MetricMetadata{{MetricFamilyName: "m", Help: "help"}},
				})
				c.write("", &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "sent_separately"}}})
				time.Sleep(15 * time.Second)
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			n := received
			received = 0
			return n
		}
		metadataOf(2)
		expect.Equal(t, "entries while it runs, which are the separate ones", metadataOf(4), 4)
		s.program(func(*write) answer { return answer{cut: true} })
		metadataOf(1)
		s.program(up)
		expect.Equal(t, "it gets entries after the restart", metadataOf(2) > 3, true)
		expect.Equal(t, "later entries", metadataOf(4), 4)
		expect.Equal(t, "outcome", outcome(c.drained(t, "lts")), "delivered 13, dead letters 0, dropped map[]")
	})
}

func TestStreamDedupIsReportedDespiteAWindow(t *testing.T) {
	run(t, "", func(t *testing.T) {
		c, s := newRig(t, withHeader("X-Server-Hostname", "vm"))
		s.startPage, s.flagsPage = "Single-node VictoriaMetrics", `-streamAggr.dedupInterval="30s"`
		d := withDefaults()
		d.OutOfOrderTimeWindow = configuredWindow(12 * time.Hour)
		e := c.egress(d)
		c.lead(e)
		c.scrapeFor(time.Minute, []string{"a"})
		expect.Equal(t, "flag", statusOf(e, "lts").StreamDedupFlag, "-streamAggr.dedupInterval=30s")
	})
}
