package api

import (
	"fmt"
	"maps"
	"strings"

	"github.com/highlander-io/highlander/internal/humanize"
)

// Link has the leader's measurements of the connection to a destination. Each field is absent if it is zero or unknown.
type Link struct {
	SamplesPerSecond int64 `json:"samples_per_second,omitzero"`
	// RequestsCut counts the requests of the last five minutes whose connection broke or fell silent.
	RequestsCut int `json:"requests_cut,omitzero"`
	// AcceptsRepeats is true if the storage accepts the same request twice. Only then is a backlog regrouped by series.
	AcceptsRepeats *bool `json:"accepts_repeats,omitzero"`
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
