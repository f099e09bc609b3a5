package egress

const (
	CommitBytes  = commitBytes
	CommitEvery  = commitEvery
	DeliveredMax = deliveredMax
	GoneAfter    = goneAfter
	Linger       = linger
	SearchBudget = searchBudget
)
