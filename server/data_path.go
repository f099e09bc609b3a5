package server

import (
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/ingest"
)

// DataPath has the settings that a node gives to ingest, the state machine and egress. It is for programs that run these
// parts without a cluster, such as the simulator.
type DataPath struct {
	Ingest       ingest.Options
	Margin       time.Duration // fsm.Options.Margin
	Destinations []egress.Destination
}

// NewDataPath returns the settings that a node with this configuration gives to ingest, the state machine and egress,
// for programs such as the simulator that run them without a cluster. Margin is how much of the recent log is kept for
// a switch between the servers of an HA pair.
func NewDataPath(c *config.Config) DataPath {
	return DataPath{Ingest: ingestOptions(c), Margin: logMargin(c), Destinations: egressDestinations(c)}
}
