package server

import (
	"github.com/highlander-io/highlander/cmd/internal/node/memory"
	"github.com/highlander-io/highlander/config"
)

func (s *Server) regroupBytes() int64 {
	budget := memory.Current()
	return spareMemory(s.Config(), budget.Own, budget.Shared)
}

// spareMemory returns the memory that is left for regrouping after reserving enough for the node, its fills and a burst
// of requests. A node without its own memory limit takes only a share, because Prometheus may need most of the machine
// or the systemd slice.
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
