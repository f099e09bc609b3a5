package server

import (
	"math"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/disk"
)

// recentFrom returns the first entry that a witness keeps for `top` and the forecasts. It keeps none for them if room is
// short, because the only snapshot at which the log can be cut may be above that entry.
func (s *Server) recentFrom() uint64 {
	if now := s.storage.State(); now.WALBytes > now.Capacity/2 {
		return math.MaxUint64
	}
	return s.state.MarginStart()
}

// witnessDisk tells the watcher of the disk what this witness must keep. It is first used before the cluster is open.
func (s *Server) witnessDisk() *disk.Witness {
	return &disk.Witness{
		KeptBytes: func() int64 {
			if s.late.node == nil {
				return 0
			}
			return s.log.BytesAfter(s.late.node.StoredIndex())
		},
		HeldBytes: func() int64 { return s.log.BytesAfter(s.state.HeldForCutoffs() - 1) },
		StandsIn: func() bool {
			return s.late.node != nil && s.late.node.HasLeadersView() && cluster.StandsIn(s.late.node.Nodes())
		},
		KeepsDelivered: s.keepsDelivered,
	}
}

// keepsDelivered reports whether every destination has the first entry that this witness keeps for the full nodes.
func (s *Server) keepsDelivered() bool {
	first := max(s.late.node.StoredIndex()+1, s.log.Info().FirstIndex)
	for _, d := range s.state.Destinations() {
		d = d.WithoutReplay()
		if lowest, _, _ := d.LowestCursor(); lowest.Cursor < first {
			return false
		}
	}
	return true
}

// needsStandbyCopies returns the function that tells a witness whether its copies of standbys' requests may be the only
// ones. It returns nil on a full node.
func (s *Server) needsStandbyCopies() func() bool {
	if !s.Config().Node.Witness {
		return nil
	}
	return func() bool { return s.storage.State().StandsIn }
}

// witnessUsualBytes is the storage.max_bytes for which a witness chooses the sizes of its segments, snapshots and
// margin. Its real limit is for the absence of a full node, and would make its everyday log as large as a follower's.
const witnessUsualBytes = 384 * config.MiB

// sizedStorage returns the storage settings from which the sizes of the log's parts follow.
func sizedStorage(c *config.Config) config.Storage {
	storage := c.Storage
	if c.Node.Witness {
		storage.MaxBytes = min(storage.MaxBytes, witnessUsualBytes)
	}
	return storage
}
