package fill_test

import (
	"testing"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// The current source has missed round 11. Its shards bring round 12 in either order.
func TestReportThatComesBeforeItsScrapeIsFilled(t *testing.T) {
	const report, standbyOffset = "scrape_series_added", 1000
	for _, order := range [][]string{{"up", "work", report}, {report, "up", "work"}} {
		var memory fill.Memory
		memory.SetMax(64 << 20)
		table := fill.New(&memory, "a", 0)
		fills := 0
		for round := int64(1); round <= 12; round++ {
			for _, metric := range order {
				if round != 11 {
					body := shard(t, metric, 1, round*interval)
					table.Inspect(body)
					fills += len(expect.Value(table.Admit(body, true)).Fills)
				}
			}
			for _, metric := range order {
				table.Hold(shard(t, metric, 1, round*interval+standbyOffset), "b", &standby.Item{}, 0)
			}
		}
		table.Close()
		expect.Equal(t, "the fills if "+order[0]+" comes first", fills, 3)
	}
}
