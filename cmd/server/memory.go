package server

import (
	"github.com/highlander-io/highlander/cmd/internal/node/memory"
	"github.com/highlander-io/highlander/config"
)

func (s *Server) regroupBytes() int64 {
	budget := memory.Current()
	return spareMemory(s.Config(), budget.Own, budget.Shared)
}

// spareMemory returns what is left for regrouping when the node, its fills and a burst of requests have theirs. Without a
// limit of its own, the node takes only a share, because Prometheus may need most of the machine or the slice.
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
