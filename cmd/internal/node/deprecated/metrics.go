package deprecated

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

const prefix = "highlander_"

// oldMetric is a metric of 0.1.0 and its successor, both without the prefix.
type oldMetric struct {
	name, successor string
	// derive converts the successor's series to the old ones, without modifying its argument. If it is nil, they are
	// the same.
	derive func([]*dto.Metric) []*dto.Metric
}

var oldMetrics = []oldMetric{
	{"cluster_member_reachable", "cluster_node_reachable", nodeAsMember},
	{"cluster_members", "cluster_nodes", nil},
	{"destination_held", "destination_blocked", nil},
	{"ingest_fence_build_duration_seconds", "ingest_cutoffs_build_duration_seconds", nil},
	{"ingest_handover_duration_seconds", "ingest_switchover_duration_seconds", nil},
	{"ingest_kept_bytes", "standby_buffer_bytes", nil},
	{"ingest_kept_requests", "standby_buffer_requests", nil},
	{"ingest_kept_underreplicated_requests", "standby_buffer_single_copy_requests", nil},
	{"ingest_standby_looks_total", "ingest_standby_requests_decoded_total", nil},
	{"ingest_window_full_total", "standby_buffer_full_total", nil},
	{"raft_leaderships_total", "raft_elections_won_total", nil},
	{"raft_snapshots", "raft_snapshots_retained", nil},
	{"raft_snapshots_taken_total", "raft_snapshots_total", nil},
	{"samples_accepted_total", "group_samples_accepted_total", nil},
	{"samples_covered_total", "group_samples_deduplicated_total", nil},
	{"samples_duplicate_total", "group_samples_duplicate_total", nil},
	{"samples_received_total", "source_samples_received_total", nil},
	{"samples_rejected_total", "group_samples_rejected_total", nil},
	{"source_changes_total", "group_switchovers_total", nil},
	{"source_last_sample_timestamp_seconds", "source_newest_sample_timestamp_seconds", nil},
	{"standby_requests_discarded_total", "group_standby_requests_discarded_total", nil},
	{"standby_requests_kept", "group_standby_requests_buffered", nil},
	{"standby_requests_total", "group_standby_requests_total", nil},
	{"standby_requests_used_total", "group_standby_requests_backfilled_total", nil},
	{"storage_full_in_seconds", "storage_time_to_full_seconds", nil},
	{"warnings", "problem", sumOfGauges},
}

// WithMetrics returns a gatherer that has the deprecated metrics too, whenever wanted returns true.
func WithMetrics(current prometheus.Gatherer, wanted func() bool) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := current.Gather()
		if !wanted() {
			return families, err
		}
		for _, old := range oldMetrics {
			i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == prefix+old.successor })
			if i < 0 {
				continue
			}
			family := &dto.MetricFamily{
				Name: new(prefix + old.name), Help: new("Deprecated: use " + prefix + old.successor + "."),
				Type: families[i].Type, Metric: families[i].Metric,
			}
			if old.derive != nil {
				family.Metric = old.derive(family.Metric)
			}
			if len(family.Metric) > 0 {
				families = append(families, family)
			}
		}
		if relabeled := relabelDropped(families); len(relabeled.Metric) > 0 {
			families = append(families, relabeled)
		}
		slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		return families, err
	})
}

// labelOf returns the value of a label, or a pointer to "" if the series does not have it.
func labelOf(m *dto.Metric, name string) *string {
	for _, pair := range m.Label {
		if pair.GetName() == name {
			return pair.Value
		}
	}
	return new("")
}

// nodeAsMember copies gauges, with the label node renamed to member as in 0.1.0.
func nodeAsMember(series []*dto.Metric) (old []*dto.Metric) {
	for _, m := range series {
		old = append(old, &dto.Metric{Label: []*dto.LabelPair{{Name: new("member"), Value: labelOf(m, "node")}}, Gauge: m.Gauge})
	}
	return old
}

// relabelDropped builds the old counter of samples dropped by relabelling. It has a series for every destination,
// although its successor has one only after the first drop.
func relabelDropped(families []*dto.MetricFamily) *dto.MetricFamily {
	const successor = prefix + "destination_samples_dropped_total"
	var destinations []*string
	dropped := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			switch name := family.GetName(); {
			case name == prefix+"destination_samples_accepted_total":
				destinations = append(destinations, labelOf(m, "destination"))
			case name == successor && *labelOf(m, "reason") == "relabel":
				dropped[*labelOf(m, "destination")] = m.GetCounter().GetValue()
			}
		}
	}
	old := &dto.MetricFamily{
		Name: new(prefix + "destination_samples_relabel_dropped_total"), Help: new("Deprecated: use " + successor + "."),
		Type: dto.MetricType_COUNTER.Enum(),
	}
	for _, name := range destinations {
		labels := []*dto.LabelPair{{Name: new("destination"), Value: name}}
		old.Metric = append(old.Metric, &dto.Metric{Label: labels, Counter: &dto.Counter{Value: new(dropped[*name])}})
	}
	return old
}

// sumOfGauges returns one series without labels, because 0.1.0 had only the total number of problems.
func sumOfGauges(series []*dto.Metric) []*dto.Metric {
	sum := 0.0
	for _, m := range series {
		sum += m.GetGauge().GetValue()
	}
	return []*dto.Metric{{Gauge: &dto.Gauge{Value: &sum}}}
}
