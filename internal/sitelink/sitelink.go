// Package sitelink defines the names on which a sending and a receiving highlander must agree. The two may run
// different releases, so the values must not change.
package sitelink

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// HeaderHighlander is the response header that identifies a highlander and lists its capabilities. It tells a sender
	// that 2xx means buffered, not stored. It has no version, because unauthenticated clients see it too. Releases up to
	// 1.8.0 omit it.
	HeaderHighlander = "X-Highlander"

	// HeaderBacklog in a probe asks which of the sender's samples are not delivered yet. In the response, it has their
	// periods as JSON, such as [{"from":1798761600000,"to":1798762200000}].
	// Its name avoids the prefix X-Highlander-, because 1.8.0 reports unknown headers with that prefix.
	HeaderBacklog = "Highlander-Backlog"

	// ProbeSeries is the metric name of the samples that highlander creates to test a destination.
	ProbeSeries = "highlander_doctor"
)

const (
	// HeaderReport in a probe carries a Report as JSON. A request with samples never has it, because a proxy that objects
	// to the header would refuse the samples too. Its name avoids the prefix X-Highlander-, like HeaderBacklog.
	HeaderReport = "Highlander-Site"
	// CapabilityReport is listed in HeaderHighlander by a node that reads HeaderReport.
	CapabilityReport = "site-report"

	// IdleAfter is longer than the usual pause between a site's deliveries. A site that has had nothing to deliver for
	// so long sends a report, from which the centre learns that the link is not the cause.
	IdleAfter = 150 * time.Second

	reportBytesMax  = 5000 // more than Encode returns; usual proxies accept a header of 8 KiB
	kindsMax        = 10
	subjectRunesMax = 48
)

// Report is what a site tells a central highlander about itself. It has no times, because the clocks may differ.
type Report struct {
	Version  string    `json:"version"`
	Nodes    uint16    `json:"nodes"`
	NodesUp  uint16    `json:"nodes_up"`
	Problems []Problem `json:"problems,omitempty"` // one for each kind, critical ones first
	// The backlog is the one for this central highlander. Its age omits the wait for batch_send_deadline.
	BacklogSeconds uint64 `json:"backlog_seconds,omitzero"`
	BacklogBytes   uint64 `json:"backlog_bytes,omitzero"`
	// TimeToFullSeconds is absent while no backlog grows, and OutageCoveredSeconds while no samples arrive.
	TimeToFullSeconds    *uint64 `json:"time_to_full_seconds,omitempty"`
	OutageCoveredSeconds *uint64 `json:"outage_covered_seconds,omitempty"`
	// TooOldIn is about the samples for this central highlander. Release 1.13.0 neither sends nor reads it.
	TooOldIn TooOldIn `json:"too_old_in_seconds,omitzero"`
}

// Problem stands for a site's problems of one kind. Subject is the subject of the first one.
type Problem struct {
	Kind     string `json:"kind"`
	Severity string `json:"severity"`
	Subject  string `json:"subject,omitempty"`
	More     uint16 `json:"more,omitzero"`
	// NeedsZstd is set if the site advises compression: zstd for Subject.
	NeedsZstd bool `json:"needs_zstd,omitzero"`
}

// Heard is a Report as a central highlander has received it.
type Heard struct {
	Report
	Source string    `json:"source"`
	At     time.Time `json:"at"`
}

// Encode returns the value of HeaderReport.
func (r Report) Encode() string {
	value, _ := json.Marshal(r.bounded()) // its types cannot fail
	return string(value)
}

// ParseReport reads the value of HeaderReport. The texts of the result are short and printable, whatever was sent.
func ParseReport(value string) (r Report, ok bool) {
	ok = len(value) <= reportBytesMax && json.Unmarshal([]byte(value), &r) == nil && r.Nodes > 0
	return r.bounded(), ok
}

var isWord = regexp.MustCompile(`^[\w.+~-]{1,40}$`).MatchString

func wordOr(word, otherwise string) string {
	if isWord(word) {
		return word
	}
	return otherwise
}

func (r Report) bounded() Report {
	r.Version = wordOr(r.Version, "unknown")
	r.Problems = slices.Clone(r.Problems[:min(len(r.Problems), kindsMax)])
	for i := range r.Problems {
		p := &r.Problems[i]
		p.Kind = wordOr(p.Kind, "other")
		if p.Severity != "critical" {
			p.Severity = "warning"
		}
		subject := slices.DeleteFunc([]rune(strings.TrimSpace(p.Subject)), func(c rune) bool { return !unicode.IsPrint(c) })
		p.Subject = string(subject[:min(len(subject), subjectRunesMax)])
	}
	return r
}
