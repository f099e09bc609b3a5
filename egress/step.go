package egress

import (
	"sync"

	"github.com/highlander-io/highlander/fsm"
)

// step is a part of the log that the cursor passes at once: one batch, or a regrouped window, with the entries without
// samples around it. It has the entries behind the index after, up to the index to.
type step struct {
	after, to uint64
	accounts  []*account
	tasks     []*task // the requests that carry its samples
	weight    int64   // its share of uncommittedMax
	window    *window // nil unless its progress is worth recording
}

// account says what has become of the samples of one batch, or of one group in a regrouped window.
type account struct {
	group       fsm.GroupID
	source      string
	index       uint64 // of its last batch
	backlog     fsm.Backlog
	mayBeRepeat bool // an earlier leader may have delivered it

	// lanes.mu guards these two until its tasks have ended.
	isLeft bool // it is left to the cursor of a lane, whatever was delivered of it
	lane   string

	mu      sync.Mutex
	tally   tally    // outcomes of its samples
	letters []letter // its other samples, which become dead letters
}

func newAccount(b *batch) *account {
	return &account{group: b.Group, source: b.Source, index: b.index, backlog: b.countBacklog()}
}

// countOutcomes returns how many of the account's samples have an outcome.
func (a *account) countOutcomes() uint64 {
	n := a.tally.countOutcomes()
	for i := range a.letters {
		n += a.letters[i].Counts.Samples()
	}
	return n
}
