package egress

const (
	CommitBytes  = commitBytes
	CommitEvery  = commitEvery
	DeliveredMax = deliveredMax
	GoneAfter    = goneAfter
	StuckAfter   = stuckAfter
	Linger       = linger
	SearchBudget = searchBudget
)
