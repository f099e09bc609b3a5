package api

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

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
