package holes

import (
	"strings"

	"github.com/highlander-io/highlander/internal/wire"
)

// Traits classifies a series by its name and labels. A plain gauge has no traits.
type Traits uint16

// The traits of a series.
const (
	Up       Traits = 1 << iota // the metric is `up`
	Report                      // the metric is scrape_…, which the server writes for each scrape, also a failed one
	Duration                    // the report that says how long a scrape took
	Size                        // the report that says how many samples a scrape has
	Counter                     // it falls only at a reset, unless its values show otherwise: see ShowsGauge
	// MayBeGauge is set together with Counter if the name is only a weak hint. Many gauges end in _count, and a _sum
	// decreases with each negative observation.
	MayBeGauge
	Bucket // it means something only together with the other buckets of its histogram
	Rule   // it has the name of a recording rule
	Alert  // a replica's alerts are never stored
	// TargetInfo is the metric target_info. The OpenTelemetry Collector adds it to every scrape, even a failed one,
	// without the target's labels.
	TargetInfo
	// Total is set together with Rule if the name ends like that of a counter in vmagent's stream aggregation.
	Total
)

// Has reports whether a series has any of the given traits.
func (t Traits) Has(wanted Traits) bool { return t&wanted != 0 }

// Metric describes a series for Traits.
type Metric struct {
	Name              string
	HasBucketLabel    bool // it has the label `le`
	IsNativeHistogram bool // its value is then its count
}

// Describe returns the Metric and the Address of a series, given its labels.
func Describe(series *wire.Series, labels []wire.Label) (m Metric, a Address) {
	m.IsNativeHistogram = series.Counts.Histograms > 0
	for _, l := range labels {
		switch l.Name {
		case "__name__":
			m.Name = l.Value
		case "le":
			m.HasBucketLabel = l.Value != ""
		case "job":
			a.Job = l.Value
		case "instance":
			a.Instance = l.Value
		}
	}
	return m, a
}

// Traits returns what is known about a series before any of its samples is seen. A name with a colon is taken for a
// recording rule.
func (m Metric) Traits() Traits {
	if !wire.IsRule(m.Name) || strings.HasPrefix(m.Name, "scrape_") {
		return m.TraitsIfScraped()
	}
	// A rule's result is never a counter, whatever its suffix: a sum of counters decreases when a target disappears.
	if m.HasBucketLabel || strings.Contains(m.Name, "_bucket") {
		return Rule | Bucket
	}
	if strings.HasSuffix(m.Name, "_total") || strings.HasSuffix(m.Name, "_total_prometheus") {
		return Rule | Total
	}
	return Rule
}

// TraitsIfScraped classifies a series that has its target's labels and scrape times, mostly by its metric name. It
// returns 0 for a plain gauge. Unlike Traits, it ignores colons in the name, which only hint at a recording rule: all
// metrics of vLLM have one.
func (m Metric) TraitsIfScraped() Traits {
	switch {
	case m.Name == "up":
		return Up
	case m.Name == "scrape_duration_seconds":
		return Report | Duration
	case m.Name == "scrape_samples_post_metric_relabeling":
		return Report | Size
	case strings.HasPrefix(m.Name, "scrape_"):
		return Report
	case m.Name == "target_info":
		return TargetInfo
	case wire.IsAlert(m.Name):
		return Alert
	case strings.HasSuffix(m.Name, "_bucket"):
		return Counter | Bucket
	case m.HasBucketLabel: // a gauge histogram, or the result of a rule without a colon in its name
		return Bucket
	case m.IsNativeHistogram, strings.HasSuffix(m.Name, "_total"):
		return Counter
	case strings.HasSuffix(m.Name, "_count"), strings.HasSuffix(m.Name, "_sum"):
		return Counter | MayBeGauge
	}
	return 0
}

// LooksLikeReset reports whether a counter has fallen to less than half. A restart of the target causes such a drop;
// clock skew between two servers does not. A negative value is not a reset, because counters are never negative.
func LooksLikeReset(from, to float64) bool { return to >= 0 && to < from/2 }

// ShowsGauge reports whether two consecutive values from one server show that a series named like a counter is really a
// gauge: it has decreased without a reset.
func ShowsGauge(from, to float64) bool { return to < from && !LooksLikeReset(from, to) }

// IsPlausible reports whether a standby's sample that belongs to no scrape, such as the result of a recording rule, may
// be stored.
//
// A standby that cannot reach half of the targets computes half of the sum, and its samples do not reveal that. So the
// value must lie between the current source's values before and after the hole. Alerts are never plausible, and neither
// are buckets: the other buckets of the histogram might fail this check, which would make the quantiles wrong.
//
// A counter has no values between those before and after its reset. If each source keeps its own counter, as with
// vmagent's stream aggregation, the standby's value would be a second reset, and count as an increase in full.
func IsPlausible(traits Traits, value, before, after float64) bool {
	if traits.Has(Bucket | Alert) {
		return false
	}
	if traits.Has(Counter|Total) && LooksLikeReset(before, after) {
		return value == before || value == after
	}
	return min(before, after) <= value && value <= max(before, after)
}
