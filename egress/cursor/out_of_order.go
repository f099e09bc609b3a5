package cursor

import (
	"github.com/highlander-io/highlander/egress/payload"
)

// trackedSeriesMax bounds the refused series that are remembered for one loss.
const trackedSeriesMax = 1 << 16

// refusedSeries tracks which series a storage refuses as out of order and which it accepts, to distinguish an outdated
// backlog from harmless refusals.
type refusedSeries struct {
	refused map[uint64]bool // their last sample was refused
	resumed int             // series that were accepted after a refusal
	others  map[uint64]bool // accepted, and not refused before
}

func newRefusedSeries() *refusedSeries {
	return &refusedSeries{refused: map[uint64]bool{}, others: map[uint64]bool{}}
}

// add records the series of the group's next account. A series that is accepted after it was refused counts as resumed,
// which suggests that the refused samples were only repeats.
func (s *refusedSeries) add(a *payload.Account) {
	refused, accepted := a.AnsweredSeries()
	for _, series := range refused {
		if len(s.refused) < trackedSeriesMax {
			s.refused[series] = true
		}
	}
	for _, series := range accepted {
		if s.refused[series] {
			delete(s.refused, series)
			s.resumed++
		} else {
			s.others[series] = true
		}
	}
}

// isGroupAccepted reports whether the storage accepts the group's samples again. A few accepted series do not show
// that: they may belong to a pod that was deleted before the servers bypassed highlander.
func (s *refusedSeries) isGroupAccepted() bool {
	// A new leader resends what the previous one delivered. Those repeats end with the newest sample of each series,
	// which the storage accepts again. A tenth of the series is enough, because in a bypassed backlog no refused series
	// resumes.
	if 10*s.resumed > len(s.refused) {
		return true
	}
	// Another sender writes some of the group's series too, and only these are refused.
	return len(s.others) >= len(s.refused)
}
