package egress_test

import (
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestCentreThatDoesNotRespondMayHoldAnything(t *testing.T) {
	centre := answer{status: 204, header: map[string]string{"X-Highlander": "backlog", "Highlander-Backlog": "[]"}}
	for name, tt := range map[string]struct {
		before, now answer
		compression string
		periods     int
	}{
		"the centre responds":          {before: centre, now: centre},
		"its proxy sends 502":          {before: centre, now: answer{status: 502}, periods: 1},
		"it hangs":                     {before: centre, now: answer{hang: true}, periods: 1},
		"a storage is down":            {before: ok, now: answer{status: 502}},
		"compact is set for a storage": {before: ok, now: answer{status: 400}, compression: config.CompressionCompact},
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, func(*write) answer { return tt.before })
			d := to("lts")
			d.Compression = tt.compression
			e := c.egress(d)
			c.lead(e)
			c.scrapes(1, "a")
			c.drained(t, "lts")
			s.program(func(*write) answer { return tt.now })
			expect.Equal(t, "periods", len(e.CentralBacklog(t.Context(), "lts", "")), tt.periods)
		})
	}
}
