package api

import "time"

// This file has the JSON fields of release 0.1.0 that have since been renamed. Each type is embedded as a pointer,
// which is nil unless package deprecated has set it. The comment on each field gives its current name.

// DeprecatedDocument is part of a Document.
type DeprecatedDocument struct {
	Warnings []string `json:"warnings,omitempty"` // problems[].text
}

// DeprecatedGroup is part of a GroupStatus.
type DeprecatedGroup struct {
	PinnedTo    string       `json:"pinned_to,omitempty"` // pinned
	WatermarkMS int64        `json:"watermark_ms"`        // newest_sample_at
	History     []Switchover `json:"history"`             // switchovers
}

// DeprecatedSource is part of a SourceStatus.
type DeprecatedSource struct {
	LastSeen       *time.Time `json:"last_seen"`        // last_request_at
	NewestSampleMS int64      `json:"newest_sample_ms"` // newest_sample_at
}

// DeprecatedGroupSamples is part of GroupSamples.
type DeprecatedGroupSamples struct {
	Covered uint64 `json:"covered"` // deduplicated
}

// DeprecatedStandby is part of StandbyRequests.
type DeprecatedStandby struct {
	Kept      int64  `json:"kept"`       // buffered
	Used      uint64 `json:"used"`       // backfilled
	KeptBytes int64  `json:"kept_bytes"` // buffered_bytes
}

// DeprecatedSwitchover is part of a Switchover.
type DeprecatedSwitchover struct {
	BoundaryMS   int64  `json:"boundary_ms"`    // boundary_at
	KeptUsed     uint64 `json:"kept_used"`      // backfilled
	Fenced       uint64 `json:"fenced"`         // deduplicated
	LargestGapMS int64  `json:"largest_gap_ms"` // largest_gap_seconds
}

// DeprecatedDestinationSamples is part of DestinationSamples.
type DeprecatedDestinationSamples struct {
	RelabelDropped uint64 `json:"relabel_dropped"` // dropped.relabel
}

// DeprecatedDeadLetter is part of a DeadLetter.
type DeprecatedDeadLetter struct {
	Replaying bool `json:"replaying"` // retrying
}
