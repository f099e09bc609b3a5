package api

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// Link has the leader's measurements of the connection to a destination. Each field is absent if it is zero or unknown.
type Link struct {
	SamplesPerSecond int64 `json:"samples_per_second,omitzero"`
	// RequestsCut counts the requests of the last five minutes whose connection broke or fell silent.
	RequestsCut int `json:"requests_cut,omitzero"`
	// AcceptsRepeats is true if the storage accepts the same request twice. Only then is a backlog regrouped by series.
	AcceptsRepeats *bool `json:"accepts_repeats,omitzero"`
	// NeedsZstd is true if the link limits delivery to a VictoriaMetrics, and no compression is configured.
	NeedsZstd bool `json:"needs_zstd,omitzero"`
	// Compression is the encoding in use, "compact" or "auto", if compression: compact is configured.
	Compression string `json:"compression,omitempty"`
	// CompressionNote says why the compact encoding is not used, or which limit reduces its saving.
	CompressionNote string `json:"compression_note,omitempty"`
	// BytesPerSample is measured on recent request bodies, if compression: compact is configured.
	BytesPerSample float64 `json:"bytes_per_sample,omitzero"`
}

// WindowAdvice explains the benefit of an out-of-order window for a destination that refuses repeated requests.
const WindowAdvice = "With an out-of-order window of an hour or more, highlander could regroup the backlog by " +
	"series, which takes about a tenth of the bytes and sends many scrapes per round trip."

// RegroupAdvice says how a backlog could be regrouped for the destination with this URL.
func RegroupAdvice(url string) string {
	if config.IsGrafanaCloud(url) {
		return "If you have no aggregation rules in Grafana Cloud, set `accepts_repeats: true`. A backlog then takes about a tenth of the bytes."
	}
	return WindowAdvice
}

// ZstdAdvice is the first remedy for a destination with NeedsZstd.
const ZstdAdvice = "Set `compression: zstd` in the destination and reload, which takes half the bytes or less. " +
	"Do not set it if a proxy mirrors the requests to a storage that reads only Snappy."

// LinkText describes the connection to a destination, for example "240KiB/s, 12 requests interrupted in 5 min". It
// includes the speed only while the destination is up, and is empty if there is nothing to say.
func (d DestinationStatus) LinkText() string {
	var facts []string
	if d.State == "up" && d.BytesPerSecond > 0 {
		facts = append(facts, humanize.Size(d.BytesPerSecond)+"/s")
	}
	if d.RequestsCut > 0 {
		facts = append(facts, humanize.Count(d.RequestsCut, "request")+" interrupted in 5 min")
	}
	return strings.Join(facts, ", ")
}

// CompressionText describes the effect of compression: compact. It is empty without that setting.
func (l Link) CompressionText() string {
	size := ""
	if l.BytesPerSample > 0 {
		size = fmt.Sprintf(" (%.1f bytes per sample)", l.BytesPerSample)
	}
	switch {
	case l.Compression == "":
		return ""
	case l.Compression != "compact":
		return fmt.Sprintf("Compact encoding is not in use%s: %s.", size, l.CompressionNote)
	case l.CompressionNote != "":
		return fmt.Sprintf("Compact encoding is limited%s: %s.", size, l.CompressionNote)
	}
	return fmt.Sprintf("Compact encoding is in use%s.", size)
}

// LagSeconds returns the age of the backlog, without the time that samples wait on purpose for batch_send_deadline.
func (d DestinationStatus) LagSeconds() float64 {
	return max(d.Backlog.OldestSeconds-d.DeadlineSeconds, 0)
}

// Filtered returns the number of samples that the configuration has dropped on purpose, for example by relabelling.
func (s DestinationSamples) Filtered() (samples uint64) {
	for reason, n := range s.Dropped {
		if IsFiltered(reason) {
			samples += n
		}
	}
	return samples
}

// Lost returns the number of dropped samples, except those that a filter such as relabelling has excluded on purpose.
func (s DestinationSamples) Lost() (samples uint64) {
	for _, n := range s.Unfiltered() {
		samples += n
	}
	return samples
}

// Unfiltered returns the dropped samples by reason, except those that a filter such as relabelling has excluded.
func (s DestinationSamples) Unfiltered() map[string]uint64 {
	others := maps.Clone(s.Dropped)
	maps.DeleteFunc(others, func(reason string, _ uint64) bool { return IsFiltered(reason) })
	return others
}

// Overtaken is the part of a backlog that new samples have overtaken, with newest_first.
type Overtaken struct {
	Samples uint64 `json:"samples"`
	// From and To enclose the period that is entirely or partly missing from the storage.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// FreshSeconds is how far the storage is behind with the samples that came after that period.
	FreshSeconds float64 `json:"fresh_seconds"`
	// DoneInSeconds is how long sending these samples will take at the measured speed. It is absent if that is unknown.
	DoneInSeconds float64 `json:"done_in_seconds,omitzero"`
}

// NewestFirstText describes the effect of newest_first, the setting that sends new samples before the backlog. It says
// how fresh the storage is and which period is still missing, and why the setting currently has no effect, if so. It is
// empty if there is nothing to report.
func (d DestinationStatus) NewestFirstText() (sentences string) {
	if o := d.Overtaken; o != nil {
		const layout = "Jan 2 15:04"
		sentences = fmt.Sprintf("New samples are sent first, and are %s behind. The storage is still missing %s from %s to %s UTC",
			humanize.Seconds(max(o.FreshSeconds, 1)), humanize.Count(o.Samples, "sample"), o.From.UTC().Format(layout), o.To.UTC().Format(layout))
		if o.DoneInSeconds > 0 {
			sentences += ", which will take about " + humanize.Seconds(o.DoneInSeconds) + " to send"
		}
		sentences += "."
	}
	if d.InOrderBecause == "" {
		return sentences
	}
	if sentences != "" {
		sentences += " "
	}
	return sentences + "Delivery stays in order despite newest_first: " + d.InOrderBecause + "."
}

// ReplayPath is the route of the commands about replays.
const ReplayPath = "/v1/destination/replay"

// Operations of ReplayChange.
const (
	ReplayOpPlan   = "plan" // changes nothing
	ReplayOpStart  = "start"
	ReplayOpCancel = "cancel"
	ReplayOpGiveUp = "give_up"
)

// ReplayChange has the arguments of a command about sending retained samples to a destination again.
type ReplayChange struct {
	Op           string  `json:"op"`
	Name         string  `json:"name"`
	SinceSeconds float64 `json:"since_seconds,omitempty"` // age of the oldest samples to send; 0: all that the log has
}

// ReplayEffect has the samples that a replay sends, or that cancel and give_up have given up.
type ReplayEffect struct {
	ChangeResult
	ID       uint64    `json:"id,omitempty"` // see ReplayStatus.ID
	Samples  uint64    `json:"samples"`
	Bytes    uint64    `json:"bytes,omitempty"`
	OldestAt time.Time `json:"oldest_at,omitzero"` // timestamps of the samples
	NewestAt time.Time `json:"newest_at,omitzero"`
}

// ReplayStatus is the running replay of a destination, or its last one. Its counters add up: samples = remaining +
// delivered + dead_letter + the sum of dropped. The destination's counters and backlog include them.
type ReplayStatus struct {
	ID         uint64            `json:"id"` // a later replay has a higher one
	Running    bool              `json:"running"`
	StartedAt  time.Time         `json:"started_at"`
	Samples    uint64            `json:"samples"`
	Remaining  uint64            `json:"remaining"`
	Delivered  uint64            `json:"delivered"`
	DeadLetter uint64            `json:"dead_letter"`
	Dropped    map[string]uint64 `json:"dropped,omitempty"`
	Error      string            `json:"error,omitempty"` // why the running replay makes no progress
}

// HeldSamples are samples that a destination has refused as too old, and that the log keeps for a replay.
type HeldSamples struct {
	Samples  uint64    `json:"samples"`
	Until    time.Time `json:"until"`              // when the first of them leave the log, unless it needs the room earlier
	OldestAt time.Time `json:"oldest_at,omitzero"` // timestamp of the first of them
}

// DestinationHistory has the outages of a destination and the bytes sent to it: today, and on the seven days before.
type DestinationHistory struct {
	Name        string        `json:"name"`
	Since       time.Time     `json:"since"` // where the period begins; it ends now
	Uptime      float64       `json:"uptime_ratio"`
	OutageCount uint64        `json:"outage_count"`
	Longest     *Outage       `json:"longest_outage,omitempty"`
	Days        []DeliveryDay `json:"days"`    // the oldest first
	Outages     []Outage      `json:"outages"` // the latest ones, the oldest first
	// NotTried is true if no request and no outage has been recorded yet. The uptimes are meaningless in that case.
	NotTried bool `json:"not_tried,omitempty"`
}

// DeliveryDay has the totals of one day in UTC.
type DeliveryDay struct {
	Date        string  `json:"date"`
	SentBytes   uint64  `json:"sent_bytes"`
	Outages     uint64  `json:"outages"` // those that ended on this day, or still last
	DownSeconds float64 `json:"down_seconds"`
	Uptime      float64 `json:"uptime_ratio"`
}

// Outage is a period in which a destination accepted nothing.
type Outage struct {
	From    time.Time `json:"from"`
	Seconds float64   `json:"seconds"`
	Ongoing bool      `json:"ongoing,omitempty"`
	Cause   string    `json:"cause"` // the first error
}

// LengthText says how long the outage lasted.
func (o Outage) LengthText() string {
	if o.Ongoing {
		return humanize.Seconds(o.Seconds) + " so far"
	}
	return humanize.Seconds(o.Seconds)
}

// UptimeText writes a ratio in percent. It rounds down, so that 100 % means no outage.
func UptimeText(ratio float64) string { return fmt.Sprintf("%g %%", math.Floor(ratio*10000)/100) }

// Summary describes the period in a sentence.
func (h *DestinationHistory) Summary() string {
	const minute = "2006-01-02 15:04"
	if h.NotTried {
		return "Not tried yet: no delivery or outage has been recorded."
	}
	if h.Longest == nil {
		return fmt.Sprintf("No outage since %s UTC.", h.Since.Format(minute))
	}
	return fmt.Sprintf("Uptime %s since %s UTC, with %s. The longest began %s and lasted %s.", UptimeText(h.Uptime),
		h.Since.Format(minute), humanize.Count(h.OutageCount, "outage"), h.Longest.From.Format(minute), h.Longest.LengthText())
}

// OutageCover describes how long an outage of the destinations the log can buffer, and the limits that end sooner. It is
// empty if that is unknown. It is also empty during an outage, because the outage's problem has these times.
func (d *Document) OutageCover() string {
	isDown := slices.ContainsFunc(d.Destinations, func(to DestinationStatus) bool { return to.State != "up" })
	if d.Stale || d.Storage.Full || isDown || d.Storage.OutageCoveredSeconds == nil {
		return ""
	}
	covered, limit := humanize.About(*d.Storage.OutageCoveredSeconds), d.Storage.OutageLimit
	if limit == nil {
		return "The disk covers an outage of " + covered + "." + d.describeAgeLimits(*d.Storage.OutageCoveredSeconds)
	}
	effect := "all writes are rejected"
	if limit.DropsOldest {
		effect = "its oldest samples are dropped"
	}
	return fmt.Sprintf("The disk covers an outage of %s. The max_backlog_bytes of %s covers %s; after that, %s.",
		humanize.About(limit.DiskSeconds), limit.Destination, covered, effect) + d.describeAgeLimits(limit.DiskSeconds)
}
