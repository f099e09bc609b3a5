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
		found := l.FindAsLeader(nil)
		if len(found) != 1 || !strings.Contains(found[0].Action, "a remote_write entry for each node, keep only one") {
			t.Errorf("got %+v", found)
		}
	}
}
