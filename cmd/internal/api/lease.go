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

// LeaseChange is about the lease of one run of refill. Its requests to LatePath then have the parameter leased=true.
type LeaseChange struct {
	Op     string        `json:"op"`
	Run    string        `json:"run"`
	Groups []fsm.GroupID `json:"groups,omitempty"` // for LeaseTake
}
