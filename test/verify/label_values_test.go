package verify

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// PromQL accepts U+FFFD only as an escape.
func TestLabelValuesWithAReplacementCharacterAreRefilled(t *testing.T) {
	checkLabelValue(t, newScene(t, startPrometheusStorage(t)), "caf\ufffd")
}

// VictoriaMetrics accepts a query of 16 KiB.
func TestLongLabelValuesAreRefilled(t *testing.T) {
	to := startVictoriaMetricsWith(t, "-maxLabelValueLen=30000")
	checkLabelValue(t, newScene(t, to), strings.Repeat("x.", 10_000))
}

// checkLabelValue loses and refills series with a label value: alone in a job, several of a metric, and of a target.
func checkLabelValue(t *testing.T, s *scene, value string) {
	t.Helper()
	s.addTarget("app", "host")
	s.add("up", "batch", "other", one)
	s.add("alone", "batch", "other", one, "path", value)
	for n := range 3 {
		s.add("several", "app", "host", one, "path", fmt.Sprint(value, n))
	}
	s.addTarget(value, value)
	s.fillServers(always, always)
	s.store("a", except(60, 100))
	const series = 9
	s.expectVerdict(fmt.Sprint("findings: missing ", 40*series))
	result := s.run("refill", "--yes")
	expectOutput(t, result, 0, fmt.Sprintf("Sent %d samples", 40*series), "The storage is complete.")
	expect.Equal(t, "whether the output is short", len(result.Stdout) < 5000, true)
	s.waitCount(`{cluster="shop"}`, scrapes*series)
}
