package status

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWhichGroupsAreRememberedAsSites(t *testing.T) {
	east := fsm.GroupID{Name: "east"}
	type view = map[fsm.GroupID]observedGroup
	sentBy := func(sender string, isSite bool) observedGroup {
		return observedGroup{Current: "a", Sources: []api.SourceStatus{{Name: "a", Sender: sender}}, Site: isSite}
	}
	for name, tt := range map[string]struct {
		view                       view
		wasSite, forgotten, isSite bool
	}{
		"a highlander sends":               {view: view{east: sentBy("highlander", false)}, isSite: true},
		"a new node learns from a leader":  {view: view{east: {Site: true}}, isSite: true},
		"the leader runs an older release": {view: view{east: {}}, wasSite: true, isSite: true},
		"no view has arrived":              {wasSite: true, isSite: true},
		"nobody knows the sender":          {view: view{east: {}}},
		"Prometheus now sends directly":    {view: view{east: sentBy("Prometheus", true)}, wasSite: true},
		"an operator has forgotten it":     {view: view{east: {Site: true}}, wasSite: true, forgotten: true},
	} {
		sites := updateSites(map[fsm.GroupID]bool{east: tt.wasSite}, tt.view, func(fsm.GroupID) bool { return !tt.forgotten })
		expect.Equal(t, name, len(sites) == 1, tt.isSite)
	}
}
