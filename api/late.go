package api

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Routes for late batches, whose samples are older than the samples that the storage already has for their group.
const (
	// LatePath returns a LateStatus for GET. POST takes a remote-write body with the parameters destination, tenant, group
	// and run, and returns a LateResult. The same body is stored once for each run.
	LatePath = "/v1/late"
	// LateCheckPath takes a LateCheck, and returns a LateCheckResult.
	LateCheckPath = "/v1/late/check"
)

// LateBodyMax bounds the compressed body of a request to LatePath.
const LateBodyMax = 8 << 20

// LateStatus is what a client needs to know before it sends late samples, and while they wait for delivery.
type LateStatus struct {
	Destinations []LateDestination `json:"destinations"`
}

// LateDestination is one destination in a LateStatus. Its settings come from the leader's configuration.
type LateDestination struct {
	Name           string `json:"name"`
	WaitingSamples uint64 `json:"waiting_samples"` // late samples that are not delivered yet
	HeldSamples    uint64 `json:"held_samples"`    // refused samples that wait for a replay, late or not
	Paused         bool   `json:"paused"`
	Error          string `json:"error,omitempty"` // why delivery makes no progress
	// WindowSeconds is out_of_order_time_window; nil if that is not set.
	WindowSeconds       *float64 `json:"window_seconds,omitempty"`
	AgeLimitSeconds     float64  `json:"age_limit_seconds,omitempty"`
	NativeHistograms    bool     `json:"native_histograms"`
	WriteRelabelConfigs string   `json:"write_relabel_configs,omitempty"` // a list in YAML
}

// LateResult says how many samples of a request body were written to the log.
type LateResult struct {
	Samples  uint64 `json:"samples"`
	Rejected uint64 `json:"rejected,omitempty"` // samples of bad series
	Reason   string `json:"reason,omitempty"`   // why they are bad
}

// LateCheck asks whether a destination accepts a tenant's samples as old as OldestAt after it has received newer ones.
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

// LeasePath takes a LeaseChange. While another run holds one of the groups, LeaseTake gets the status 503.
const LeasePath = "/v1/late/lease"

// LeaseTerm is how long a lease lasts without a renewal.
const LeaseTerm = 20 * time.Second

// The operations of a LeaseChange.
const (
	LeaseTake    = "take"
	LeaseRenew   = "renew"
	LeaseRelease = "release"
)

// LeaseChange takes, renews or releases the lease of one refill run. A run that holds a lease adds the parameter
// leased=true to its requests to LatePath.
type LeaseChange struct {
	Op     string        `json:"op"`
	Run    string        `json:"run"`
	Groups []fsm.GroupID `json:"groups,omitempty"` // for LeaseTake
}

// CentralBacklogPath takes the parameters destination and tenant, and returns a CentralBacklog.
const CentralBacklogPath = "/v1/late/central"

// CentralBacklog has the periods whose samples a central highlander has acknowledged, but may not have delivered yet.
type CentralBacklog struct {
	Periods []fsm.Period `json:"periods,omitempty"` // Unix milliseconds, including both ends
}
