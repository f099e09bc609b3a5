package compare_test

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	shared "github.com/highlander-io/highlander/test/situations"
)

func TestSharedSituations(t *testing.T) {
	const shift = shared.Start - 300_000 // into the period that a world judges
	for _, s := range shared.All {
		t.Run(s.Name, func(t *testing.T) {
			site, counted := s.Build()
			w := &world{servers: [2]database{{}, {}}, stored: database{}}
			for server, list := range [][]*shared.Series{site.Current, site.Standby} {
				for _, series := range list {
					for _, p := range series.Samples {
						w.servers[server].add(series.Labels, float64(p.Timestamp-shift)/1000, p.Value)
					}
				}
			}
			w.store(a, 0, end)
			w.store(b, 0, (shared.From-shift)/1000, "blackbox") // a server that is no replica is stored too
			w.store(b, 0, (shared.From-shift)/1000, "job:probe")
			taken := 0
			for _, fill := range w.compare().Fills {
				for _, p := range fill.Samples {
					if shared.IsInHole(p.T+shift) && labels.Equal(fill.Series.Labels, counted) {
						taken++
					}
				}
			}
			expect.Equal(t, "samples taken", taken, s.Taken.Compare)
		})
	}
}
