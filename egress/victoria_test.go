package egress_test

import (
	"testing"
	"time"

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
