package api

import "time"

// Routes for late batches: samples that are older than those which the storage has of their group.
const (
	// LatePath returns a LateStatus for GET. POST takes a remote-write body with the parameters destination, tenant, group
	// and run, and returns a LateResult. The same body is stored once for each run.
	LatePath = "/v1/late"
	// LateCheckPath takes a LateCheck, and returns a LateCheckResult.
	LateCheckPath = "/v1/late/check"
)

// LateBodyMax bounds the compressed body of a request to LatePath.
const LateBodyMax = 8 << 20

// LateStatus has what a client must know before it hands over late samples, and while they wait.
type LateStatus struct {
	Unavailable  string            `json:"unavailable,omitempty"` // why the cluster accepts no late batches
	HasLeases    bool              `json:"has_leases,omitempty"`  // false below feature level 7
	Destinations []LateDestination `json:"destinations"`
}

// LateDestination is one destination in a LateStatus. Its settings are those of the leader.
type LateDestination struct {
	Name           string `json:"name"`
	WaitingSamples uint64 `json:"waiting_samples"` // late samples that the destination has still to get
	HeldSamples    uint64 `json:"held_samples"`    // refused samples that wait for a replay, late or not
	Paused         bool   `json:"paused"`
	Error          string `json:"error,omitempty"` // why delivery makes no progress
	// WindowSeconds is out_of_order_time_window; nil if that is not set.
	WindowSeconds       *float64 `json:"window_seconds,omitempty"`
	AgeLimitSeconds     float64  `json:"age_limit_seconds,omitempty"`
	NativeHistograms    bool     `json:"native_histograms"`
	WriteRelabelConfigs string   `json:"write_relabel_configs,omitempty"` // a list in YAML
}

// LateResult says what the log has taken of a body.
type LateResult struct {
	Samples  uint64 `json:"samples"`
	Rejected uint64 `json:"rejected,omitempty"` // samples of bad series
	Reason   string `json:"reason,omitempty"`   // why they are bad
}

// LateCheck asks whether a destination takes a tenant's samples of a time, behind newer ones.
type LateCheck struct {
	Destination string    `json:"destination"`
	Tenant      string    `json:"tenant"`
	OldestAt    time.Time `json:"oldest_at"`
}

// The verdicts of a LateCheckResult.
const (
	LateAccepted    = "accepted"
	LateRefused     = "refused"
	LateUnconfirmed = "unconfirmed" // the destination confirms samples of any age, stored or not
	LateUnknown     = "unknown"     // the destination has given no verdict, or could not be asked
)

// LateCheckResult is the response to a LateCheck.
type LateCheckResult struct {
	Verdict string `json:"verdict"`
	Detail  string `json:"detail"`
}
