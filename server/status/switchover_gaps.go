package status

import (
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

// addGapsToSwitchovers adds the gap that adjoins each switchover, as long as samples of it are missing.
func addGapsToSwitchovers(groups []api.GroupStatus, gaps []fsm.GapRecord) {
	byGroup := map[fsm.GroupID][]*fsm.GapRecord{}
	for i := range gaps {
		if gap := &gaps[i]; gap.To != 0 && gap.Group != nil && gap.Destination == "" {
			byGroup[*gap.Group] = append(byGroup[*gap.Group], gap)
		}
	}
	for i := range groups {
		for _, gap := range byGroup[groups[i].ID()] {
			for k := range groups[i].Switchovers {
				addGap(&groups[i].Switchovers[k], gap)
			}
		}
	}
}

// addGap attaches a gap to a switchover if the two adjoin, so that the status shows what was lost at that switchover.
// They adjoin if the gap begins before the switchover, and reaches to about where the old source's samples end
// (BoundaryAt). Of several gaps, the one with the longest missing period is kept. The choice of a group's first source
// (From is empty) gets no gap.
func addGap(s *api.Switchover, gap *fsm.GapRecord) {
	// After an outage, the old source may send a few more scrapes before it is replaced.
	from := s.BoundaryAt.UnixMilli() - fsm.GapThreshold(gap.Interval)
	if s.From == "" || gap.From > s.At.UnixMilli() || gap.To < from {
		return
	}
	missing := gap.Missing
	if gap.ID == 0 { // it is provisional, and is listed after about a minute unless the samples still arrive
		missing = []fsm.Period{gap.Period}
	}
	for _, period := range missing {
		if seconds := (time.Duration(period.To-period.From) * time.Millisecond).Seconds(); seconds > s.MissingSeconds {
			s.GapID = gap.ID
			s.MissingSeconds = seconds
		}
	}
}
