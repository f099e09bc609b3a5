package api

import "github.com/highlander-io/highlander/fsm"

// CentralBacklogPath takes the parameters destination and tenant, and returns a CentralBacklog.
const CentralBacklogPath = "/v1/late/central"

// CentralBacklog has the periods whose samples a central highlander has acknowledged, but may not have delivered yet.
type CentralBacklog struct {
	Periods []fsm.Period `json:"periods,omitempty"` // Unix milliseconds, including both ends
}
