package cursor

import (
	"github.com/highlander-io/highlander/egress/internal/payload"
)

// trackedSeriesMax bounds the refused series that are remembered for one loss.
const trackedSeriesMax = 1 << 16

// refusedSeries tells an outdated backlog from harmless refusals as out of order, by the series that the storage accepts.
type refusedSeries struct {
	refused map[uint64]bool // their last sample was refused
	resumed int             // series that were accepted after a refusal
	others  map[uint64]bool // accepted, and not refused before
}

func newRefusedSeries() *refusedSeries {
	return &refusedSeries{refused: map[uint64]bool{}, others: map[uint64]bool{}}
}

// add takes the group's next account.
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

// isGroupAccepted says whether the storage accepts the group's samples again. The few series of a pod that ended before
// the servers bypassed the backlog do not show that.
func (s *refusedSeries) isGroupAccepted() bool {
	// A new leader repeats what the last one has delivered. That ends with the newest sample of each series, which the
	// storage accepts again. A tenth is enough: of a bypassed backlog, no refused series resumes.
	if 10*s.resumed > len(s.refused) {
		return true
	}
	// Another sender writes some of the group's series too, and only these are refused.
	return len(s.others) >= len(s.refused)
}
