package main

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// countStored returns the number of distinct samples in a VictoriaMetrics.
func countStored(s *harness.Stage, v *harness.VictoriaMetrics) (samples int) {
	expect.NoError(s, v.Flush())
	export, err := harness.Get("http://" + v.Web + `/api/v1/export?match[]={__name__!=""}&end=4000000000`)
	expect.NoError(s, err)
	for line := range strings.Lines(export) {
		var series struct{ Timestamps []int64 }
		expect.NoError(s, json.Unmarshal([]byte(line), &series))
		samples += len(slices.Compact(series.Timestamps))
	}
	return samples
}
