package config

import (
	"cmp"
	"net/url"
	"strings"
	"time"
)

// IsGrafanaCloud reports whether a URL leads to Grafana Cloud. Its Adaptive Metrics discards a sample that is more than
// 90 seconds behind another series of the same aggregate, so all series must advance together.
func IsGrafanaCloud(address string) bool {
	return strings.HasSuffix(hostnameOf(address), ".grafana.net")
}

// IsAzureMonitor reports whether the destination's URL leads to Azure Monitor, in any of Azure's clouds.
func (r *RemoteWrite) IsAzureMonitor() bool {
	return strings.Contains(hostnameOf(r.URL), ".ingest.monitor.azure.")
}

// hostnameOf returns the host name of a URL in lower case and without a final dot, or "" if the URL is invalid.
func hostnameOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
}

// mayAggregate reports whether the destination is Grafana Cloud, and the operator has not decided about regrouping.
func (r *RemoteWrite) mayAggregate() bool {
	return cmp.Or(r.AcceptsRepeats, RepeatsAuto) == RepeatsAuto && IsGrafanaCloud(r.URL)
}

// hasLongDeadline reports whether the operator has asked for regrouping, which is the only use of such a deadline.
func (r *RemoteWrite) hasLongDeadline() bool {
	return time.Duration(r.QueueConfig.BatchSendDeadline) >= time.Minute
}

// SparesAggregation reports whether samples are not regrouped, although the storage may accept repeats.
func (r *RemoteWrite) SparesAggregation() bool { return r.mayAggregate() && !r.hasLongDeadline() }

func warnOfAggregation(c *checker) {
	const text = "after an outage, this loses the metrics that Grafana Cloud aggregates; " +
		"remove it, or set accepts_repeats: true if you have no aggregation rules"
	for i, r := range c.RemoteWrite {
		if r.NewestFirst && r.AcceptsRepeats != RepeatsAccepted && IsGrafanaCloud(r.URL) {
			c.warn(destinationKey(i, "newest_first"), text)
		}
		if r.mayAggregate() && r.hasLongDeadline() {
			c.warn(destinationKey(i, "queue_config.batch_send_deadline"), text)
		}
	}
}
