package status

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// Both servers are reloaded during an outage. The standby buffer continues the old source's samples for one scrape, and
// the next 28 scrapes are missing.
func TestSwitchoverNamesTheGapBehindItsBackfill(t *testing.T) {
	outage := fsm.Period{From: 1_005_000, To: 1_150_000}
	for name, tt := range map[string]struct {
		change func(*fsm.GapRecord, *api.Switchover)
		want   float64
	}{
		"open":                 {func(*fsm.GapRecord, *api.Switchover) {}, 145},
		"provisional":          {func(g *fsm.GapRecord, _ *api.Switchover) { g.ID, g.Missing = 0, nil }, 145},
		"closed":               {func(g *fsm.GapRecord, _ *api.Switchover) { g.Missing = nil }, 0},
		"of another group":     {func(g *fsm.GapRecord, _ *api.Switchover) { g.Group.Name = "test" }, 0},
		"of a destination":     {func(g *fsm.GapRecord, _ *api.Switchover) { g.Destination = "lts" }, 0},
		"after the switchover": {func(_ *fsm.GapRecord, s *api.Switchover) { s.At = timeOf(1_001_000) }, 0},
		"long before it":       {func(_ *fsm.GapRecord, s *api.Switchover) { s.BoundaryAt, s.At = timeOf(2e6), timeOf(2e6) }, 0},
	} {
		gap := fsm.GapRecord{ID: 3, Group: &fsm.GroupID{Name: "prod"}, Period: outage, Interval: 5000, Missing: []fsm.Period{outage}}
		s := api.Switchover{From: "a", To: "b", BoundaryAt: timeOf(1_000_000), At: timeOf(1_165_000), LargestGapSeconds: 5}
		tt.change(&gap, &s)
		groups := []api.GroupStatus{{Name: "prod", Switchovers: []api.Switchover{s}}}
		addGapsToSwitchovers(groups, []fsm.GapRecord{gap})
		expect.Equal(t, name, groups[0].Switchovers[0].MissingSeconds, tt.want)
	}
}
