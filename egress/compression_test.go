package egress_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

// A proxy may mirror requests to a storage that reads only Snappy.
func TestVictoriaMetricsGetsSnappyByDefault(t *testing.T) {
	for name, change := range map[string]func(*egress.Destination, *storage){
		"a bandwidth limit": func(d *egress.Destination, _ *storage) { d.QueueConfig.MaxBytesPerSecond = 100_000 },
		"a deadline": func(d *egress.Destination, _ *storage) {
			d.QueueConfig.BatchSendDeadline = config.Duration(5 * time.Second)
		},
		"slow responses": func(_ *egress.Destination, s *storage) { s.latency = 4 * time.Second },
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, func(*write) answer { return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}} })
			s.readsZstd = true
			d := withDefaults()
			d.RemoteTimeout = config.Duration(15 * time.Second)
			change(&d, s)
			c.lead(c.egress(d))
			s.check(t, c.scrapeFor(time.Minute, names("a", 50)))
			for _, w := range s.writes {
				expect.Equal(t, "encoding", w.header.Get("Content-Encoding"), "snappy")
			}
		})
	}
}

func TestZstdIsAdvisedWhileTheLinkLimitsDeliveryToVictoriaMetrics(t *testing.T) {
	victoria := map[string]string{"X-Server-Hostname": "vm"}
	for name, tt := range map[string]struct {
		header         map[string]string
		compression    string
		bytesPerSecond config.Bytes
		want           bool
	}{
		"a full link":               {victoria, "", 1024, true},
		"auto":                      {victoria, config.CompressionAuto, 1024, true},
		"a link that just keeps up": {victoria, "", 2200, false},
		"Snappy is chosen":          {victoria, config.CompressionSnappy, 1024, false},
		"another storage":           {nil, "", 1024, false},
		"a centre at vmauth":        {map[string]string{"X-Server-Hostname": "vm", "X-Highlander": "backlog"}, "", 1024, false},
	} {
		run(t, name, func(t *testing.T) {
			c, _ := newRig(t, func(*write) answer { return answer{status: 204, header: tt.header} })
			d := withDefaults()
			d.Compression, d.QueueConfig.MaxBytesPerSecond, d.AcceptsRepeats = tt.compression, tt.bytesPerSecond, config.RepeatsRefused
			e := c.egress(d)
			c.lead(e)
			c.scrapeFor(5*time.Minute, names("a", 6000))
			expect.Equal(t, "zstd is advised", e.Status()[0].NeedsZstd, tt.want)
		})
	}
}

func TestConfiguredZstdIsUsedOnAFastLink(t *testing.T) {
	for want, readsZstd := range map[string]bool{"snappy": false, "zstd": true} {
		run(t, want, func(t *testing.T) {
			c, s := newRig(t, func(*write) answer { return ok })
			s.readsZstd = readsZstd
			s.strict = true
			d := to("lts")
			d.Compression = config.CompressionZstd
			c.lead(c.egress(d))
			samples := c.scrapeFor(time.Minute, names("a", 50))
			c.drained(t, "lts")
			s.check(t, samples)
			for _, w := range s.writes {
				expect.Equal(t, "encoding", w.header.Get("Content-Encoding"), want)
			}
		})
	}
}
