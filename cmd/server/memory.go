package server

import (
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/highlander-io/highlander/config"
)

// machineMemory is zero if it is not known.
var machineMemory = sync.OnceValue(func() int64 {
	bytes, _ := memlimit.FromSystem()
	return int64(bytes)
})

func (s *Server) regroupBytes() int64 {
	return spareMemory(s.Config(), debug.SetMemoryLimit(-1), machineMemory())
}

// spareMemory returns what is left for regrouping when the node, its fills and a burst of requests have theirs. limit is
// GOMEMLIMIT, which follows a container's limit. Without one, Prometheus may need most of the machine.
func spareMemory(c *config.Config, limit, machine int64) int64 {
	const (
		nodeBytes    = 192 * config.MiB
		burstFactor  = 3 // until the garbage collector has freed the requests
		machineShare = 5
	)
	requests := max(6*c.Web.MaxBodyBytes, 128*config.MiB)
	reserved := int64(nodeBytes + burstFactor*requests + c.Sources.FillMaxBytes)
	if limit <= machine {
		return max(limit-reserved, 0)
	}
	return max(min(machine/machineShare, machine-reserved), 0)
}
