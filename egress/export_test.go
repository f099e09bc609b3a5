package egress

const (
	CommitBytes = commitBytes
	CommitEvery = commitEvery
	GoneAfter   = goneAfter
	StuckAfter  = stuckAfter
	Linger      = linger
)
