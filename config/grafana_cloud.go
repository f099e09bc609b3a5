package config

import (
	"cmp"
	"net/url"
	"strings"
	"time"
)

// IsGrafanaCloud reports whether a URL leads to Grafana Cloud. Its Adaptive Metrics discards a sample that is 90 seconds
// behind another series of the same aggregate, so all series must advance together.
func IsGrafanaCloud(address string) bool {
	u, err := url.Parse(address)
	return err == nil && strings.HasSuffix(strings.ToLower(u.Hostname()), ".grafana.net")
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
