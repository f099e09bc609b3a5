//go:build realtime

package docs

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The site keeps the page's deadline, so this takes 40 minutes. Run it with -tags realtime -timeout 1h.
func TestSiteGoesThroughADozenOutages(t *testing.T) {
	c := startCentre(t, 1)
	thin := badlink.Options{BytesPerSecond: 4000, RoundTrip: 700 * time.Millisecond}
	site := c.newSiteWith("east", c.Nodes[0], 1000, thin)
	configure(t, site.node, replaceTexts(t, site.config, "deadline: 4s", "deadline: 2m"))
	site.start()
	var accepted uint64
	heard, last := time.Now(), map[string]time.Time{}
	watch := func(lasting time.Duration) {
		for end := time.Now().Add(lasting); time.Now().Before(end); time.Sleep(2 * time.Second) {
			if now := c.Destination("lts").Samples.Accepted; now > accepted {
				accepted = now
				heard = time.Now()
			}
			for _, p := range c.Status().Problems {
				if time.Since(last[p.Kind]) > 20*time.Second {
					silence := time.Since(heard).Round(time.Second)
					t.Logf("%s, %v after the last samples: %s", p.Kind, silence, p.Text)
					isTrue := p.Kind == "site_silent" && silence > 170*time.Second ||
						p.Kind == "group_gap" && site.Destination("lts").Backlog.Samples > 0
					if !isTrue {
						t.Errorf("%s is false", p.Kind)
					}
				}
				last[p.Kind] = time.Now()
			}
		}
	}
	watch(150 * time.Second)
	for i := range 12 {
		down, up := []time.Duration{210, 20, 150}[i%3]*time.Second, []time.Duration{15, 20, 75}[i%3]*time.Second
		t.Logf("outage %d lasts %v; the centre has %d samples", i+1, down, accepted)
		site.link.Down()
		watch(down)
		site.link.Up()
		watch(up)
	}
	site.a.Terminate(t)
	site.b.Terminate(t)
	expect.EventuallyWithin(t, 10*time.Minute, "the site's backlog to end", func() error {
		watch(time.Second)
		return expect.ErrorUnless(site.Destination("lts").Backlog.Samples == 0, "samples are waiting")
	})
	c.WaitDrained("lts")
	c.WaitStatus("no problem", func(s harness.Status) error {
		return expect.ErrorUnless(len(s.Problems) == 0, "%+v", s.Problems)
	})
	site.run("destination", "history", "lts")
	stored := expect.Value(harness.CountSamples("http://"+c.storage.Web, `{cluster="east"}`))
	t.Logf("the storage has %d samples", stored)
	expect.Equal(t, "stored samples", uint64(stored), site.Destination("lts").Samples.Accepted)
}
