package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// sums returns the sum of all series of each counter and gauge of the node.
func (n *node) sums() map[string]float64 {
	n.t.Helper()
	code, text := n.get("/metrics")
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		n.t.Fatalf("status %d: %v", code, err)
	}
	sums := make(map[string]float64, len(families))
	for name, family := range families {
		sums[name] = 0
		for _, metric := range family.GetMetric() {
			sums[name] += metric.GetCounter().GetValue() + metric.GetGauge().GetValue()
		}
	}
	return sums
}

// The samples of a forgotten source stay in the metrics, so that the counters still add up.
func TestMetricsBalanceAfterForget(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	now := time.Now().UnixMilli()
	n.write("?highlander_group=g&highlander_source=a", now, now+1)
	n.write("?highlander_group=g&highlander_source=b", now, now+1)
	for _, op := range []map[string]any{
		{"op": "promote", "group": "g", "source": "b"},
		{"op": "forget", "group": "g", "source": "a"},
	} {
		n.eventually("done", func() bool { code, _ := n.admin(http.MethodPost, "/v1/source", op); return code == http.StatusOK })
	}
	n.eventually("counted: both samples of b are deduplicated", func() bool {
		return n.sums()["highlander_group_samples_deduplicated_total"] == 2
	})
	sums := n.sums()
	received := sums["highlander_source_samples_received_total"]
	outcome := sums["highlander_group_samples_accepted_total"] + sums["highlander_group_samples_deduplicated_total"]
	if received != 4 || outcome != 4 {
		t.Errorf("received %v, accepted and deduplicated %v; want 4 and 4", received, outcome)
	}
	requests := sums["highlander_group_standby_requests_total"]
	fate := sums["highlander_group_standby_requests_buffered"] + sums["highlander_group_standby_requests_discarded_total"] +
		sums["highlander_group_standby_requests_backfilled_total"]
	if requests != fate || requests == 0 {
		t.Errorf("%v standby requests, %v accounted for", requests, fate)
	}
}

func TestMetricsDescribeTheCluster(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	sums := n.sums()
	for name, want := range map[string]float64{
		"highlander_cluster_node_reachable": 1, "highlander_cluster_failures_tolerated": 0, "highlander_config_info": 1,
		"highlander_problem": 0, "highlander_web_connections_refused_total": 0,
	} {
		if got, shown := sums[name]; !shown || got != want {
			t.Errorf("%s is %v (shown: %v), want %v", name, got, shown, want)
		}
	}
}
