package server

import (
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/memlimit"
)

// regroupBytes returns how much memory delivery may use now to regroup a backlog by series, which makes it smaller to
// send.
func (s *Server) regroupBytes() int64 {
	budget := memlimit.Current()
	return spareMemory(s.Config(), budget.Own, budget.Shared)
}

// spareMemory returns the memory that is left for regrouping a backlog by series. It reserves memory for the node
// itself, for a burst of requests, and for finding samples that only a standby has (FillMaxBytes). own is this
// process's memory limit, and shared is the memory of the machine or the systemd slice. If own exceeds shared, the node
// has no limit of its own. It then takes at most a fifth of shared, because Prometheus may need most of it.
func spareMemory(c *config.Config, own, shared int64) int64 {
	const (
		nodeBytes    = 192 * config.MiB
		burstFactor  = 3 // until the garbage collector has freed the requests
		machineShare = 5
	)
	requests := max(6*c.Web.MaxBodyBytes, 128*config.MiB)
	reserved := int64(nodeBytes + burstFactor*requests + c.Sources.FillMaxBytes)
	if own <= shared {
		return max(own-reserved, 0)
	}
	return max(min(shared/machineShare, shared-reserved), 0)
}
