// Package sitelink defines the names on which a sending and a receiving highlander must agree. The two may run
// different releases, so the values must not change.
package sitelink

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
