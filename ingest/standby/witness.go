package standby

import (
	"errors"
	"time"

	"golang.org/x/time/rate"
)

// refusalMemory is for how long after a refused copy a witness counts as full. Each drop command makes a little room,
// so single copies still succeed.
const refusalMemory = 30 * time.Second

var errWitnessFull = errors.New("the witness has no room")

// NewWitnessBudget returns a limit on the bytes of Snappy that a leader recompresses for a witness. Its rate takes a few
// hundredths of a core. Its burst lets a site below that rate scrape all its targets at once.
func NewWitnessBudget() *rate.Limiter { return rate.NewLimiter(1<<20, 16<<20) }

// exceedsWitnessLimit reports whether this node is a witness that need not store a copy of this size. The caller holds
// b.mu.
func (b *Buffer) exceedsWitnessLimit(bytes int) bool {
	return b.deps.StandsIn != nil && !b.deps.StandsIn() && b.index.used+b.index.spaceForBody(bytes) > b.index.max
}

func (b *Buffer) recordRefusal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.deps.StandsIn() {
		b.refused = time.Now()
	}
}

// LacksCopyRoom reports whether this node is a witness that stands in for a full node, and has recently refused a copy.
func (b *Buffer) LacksCopyRoom() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.refused) < refusalMemory && b.deps.StandsIn()
}
