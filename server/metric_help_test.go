package server_test

import (
	"regexp"
	"testing"
	"time"
)

func TestHelpOfReceivedSamplesNamesAMetricThatGrowsForAStandby(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	n.eventually("counted", func() bool {
		for _, source := range []string{"a", "b"} {
			n.write("?highlander_group=prod&highlander_source="+source, time.Now().UnixMilli())
		}
		_, metrics := n.get("/metrics")
		named := regexp.MustCompile(`# HELP highlander_source_samples_received_total .*(highlander_\w+)`).FindStringSubmatch(metrics)
		return named != nil && regexp.MustCompile(named[1]+`\{[^}]*source="b"[^}]*\} [1-9]`).MatchString(metrics)
	})
}
