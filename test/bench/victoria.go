package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// countStored returns the number of distinct samples in a VictoriaMetrics.
func countStored(s *harness.Stage, v *harness.VictoriaMetrics) (samples int) {
	return sumOf(countBySeries(s, v, time.Unix(0, 0), time.Unix(4e9, 0)))
}

// countBySeries returns the number of distinct samples that each series has in a period.
func countBySeries(s *harness.Stage, v *harness.VictoriaMetrics, from, until time.Time) map[string]int {
	expect.NoError(s, v.Flush())
	export, err := harness.Get(fmt.Sprintf(`http://%s/api/v1/export?match[]={__name__!=""}&start=%.3f&end=%.3f`,
		v.Web, float64(from.UnixMilli())/1e3, float64(until.UnixMilli())/1e3))
	expect.NoError(s, err)
	counts := map[string]int{}
	for line := range strings.Lines(export) {
		var series struct {
			Metric     map[string]string
			Timestamps []int64
		}
		expect.NoError(s, json.Unmarshal([]byte(line), &series))
		delete(series.Metric, "prometheus_replica")
		counts[fmt.Sprint(series.Metric)] += len(slices.Compact(series.Timestamps))
	}
	return counts
}

func sumOf(counts map[string]int) (sum int) {
	for _, n := range counts {
		sum += n
	}
	return sum
}
