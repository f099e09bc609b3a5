package egress

import (
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/plan"
	"github.com/highlander-io/highlander/egress/probe"
)

const (
	CommitBytes = cursor.CommitBytes
	CommitEvery = cursor.CommitEvery
	GoneAfter   = probe.GoneAfter
	StuckAfter  = stuckAfter
	Linger      = plan.Linger
)

// WindowOf returns the out-of-order window of a destination, as delivery reads it.
var WindowOf = (*Destination).window
