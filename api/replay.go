package api

import "time"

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
