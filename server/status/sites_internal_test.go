package status

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWhichGroupsAreRememberedAsSites(t *testing.T) {
	east := fsm.GroupID{Name: "east"}
	type view = map[fsm.GroupID]observedGroup
	sentBy := func(sender string) observedGroup {
		return observedGroup{Name: "east", Current: "a", Sources: []api.SourceStatus{{Name: "a", Sender: sender}}}
	}
	for name, tt := range map[string]struct {
		view                                   view
		wasSite, hasStopped, forgotten, isSite bool
	}{
		"a highlander sends":            {view: view{east: sentBy("highlander")}, isSite: true},
		"the site is silent":            {view: view{east: {Name: "east"}}, wasSite: true, isSite: true},
		"no view has arrived":           {wasSite: true, isSite: true},
		"nobody knows the sender":       {view: view{east: {Name: "east"}}},
		"Prometheus now sends directly": {view: view{east: sentBy("Prometheus")}, wasSite: true},
		"it is no longer a site":        {view: view{east: {Name: "east"}}, hasStopped: true},
		"an operator has forgotten it":  {view: view{east: {Name: "east"}}, wasSite: true, forgotten: true},
	} {
		known := map[fsm.GroupID]bool{}
		if tt.wasSite || tt.hasStopped {
			known[east] = tt.wasSite
		}
		sites := updateSites(known, tt.view, func(fsm.GroupID) bool { return !tt.forgotten })
		expect.Equal(t, name, len(sites) == 1, tt.isSite)
	}
}

func TestCentreShowsThatASiteNeedsZstd(t *testing.T) {
	report := sitelink.Report{Nodes: 1, Problems: problemsByKind(
		[]api.Problem{
			{Kind: api.KindDestinationBehind, Subject: "near"}, {Kind: api.KindDestinationBehind, Subject: "far"},
			{Kind: api.KindDestinationGap, Subject: "far"},
		},
		map[string]api.DestinationStatus{"far": {Link: api.Link{NeedsZstd: true}}},
	)}
	report, _ = sitelink.ParseReport(report.Encode())
	centre := api.Document{Groups: []api.GroupStatus{{Site: true, Report: &api.SiteReport{Report: report}}}}
	shown := centre.SiteRows(time.Now())[0].Problems
	expect.Equal(t, "the delay", shown[0].Text, "set `compression: zstd`, because delivery is behind: far and 1 more")
	expect.Equal(t, "the gap", shown[1].Text, "gap at a destination: far")
}
