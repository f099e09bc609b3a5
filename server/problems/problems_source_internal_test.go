package problems

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

func TestOneEntryForEachNodeIsNamedAsACause(t *testing.T) {
	for _, isUnnamed := range []bool{false, true} {
		l := healthy()
		l.NameConflicts = []ingest.NameConflict{
			{Group: fsm.GroupID{Name: "prod"}, Source: "a", Unnamed: isUnnamed, Hosts: []string{"10.0.0.7"}},
		}
		l.Members[1].Address = "10.0.0.2:6746"
		const entry = "http://10.0.0.2:6745/api/v1/write?highlander_group=prod&highlander_source=a&highlander_path=n2"
		found := l.FindAsLeader(nil)
		if len(found) != 1 || !strings.Contains(found[0].Action, entry) {
			t.Errorf("got %+v", found)
		}
	}
}

func TestServerBehindSeveralProxiesIsNotAlsoTwoServers(t *testing.T) {
	l, group := healthy(), fsm.GroupID{Name: "prod"}
	l.Fills = []ingest.FillStatus{{Group: group, Addresses: []string{"10.0.0.8"}}}
	l.NameConflicts = []ingest.NameConflict{
		{Group: group, Source: "10.0.0.7", Unnamed: true, Hosts: []string{"10.0.0.7"}},
		{Group: group, Unnamed: true, Hosts: []string{"10.0.0.7", "10.0.0.8"}},
	}
	found := l.FindAsLeader(nil)
	if len(found) != 1 || !strings.Contains(found[0].Text, "one server behind several addresses") {
		t.Errorf("got %+v", found)
	}
}
