package fill_test

import (
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/situations"
)

func TestSharedSituations(t *testing.T) {
	for _, s := range situations.All {
		t.Run(s.Name, func(t *testing.T) {
			site, counted := s.Build()
			var memory fill.Memory
			memory.SetMax(64 << 20)
			table := fill.New(&memory, "a", 0)
			defer table.Close()
			table.Guard = time.Second

			buffered := map[*standby.Item][]prompb.TimeSeries{}
			taken := 0
			count := func(fills []fill.Fill) {
				for _, f := range fills {
					if situations.IsInHole(f.Time) && situations.HasLabels(buffered[f.Item][f.Series], counted) {
						taken++
					}
				}
			}
			for at := int64(situations.Start); at < situations.End; at += situations.Interval {
				if series := situations.Round(site.Current, at); len(series) > 0 {
					body := bodyOf(t, &prompb.WriteRequest{Timeseries: series}, situations.End)
					table.Inspect(body)
					count(expect.Value(table.Admit(body, true)).Fills)
					fills, _ := table.Release(fill.Horizon{Usual: at - 10_000, Retried: at - 80_000})
					count(fills)
				}
				item := new(standby.Item)
				buffered[item] = situations.Round(site.Standby, at)
				table.Hold(bodyOf(t, &prompb.WriteRequest{Timeseries: buffered[item]}, situations.End), "b", item, 0)
			}
			expect.Equal(t, "samples taken", taken, s.Taken.Fill)
		})
	}
}
