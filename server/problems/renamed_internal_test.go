package problems

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOldDropsOfARenamedDestinationAreNotNew(t *testing.T) {
	now := time.Now()
	named := func(name string, added time.Time) []fsm.Destination {
		return []fsm.Destination{{Name: name, Added: added.UnixMilli(), Entry: fsm.Entry{Rules: "null"}, Dropped: map[string]uint64{"full": 7}}}
	}
	before := DropCounts(nil).Update(named("old", now.Add(-time.Hour)), now)
	expect.Equal(t, "after a rename", before.Update(named("new", now.Add(-time.Hour)), now)[dropID{"new", "full"}].samples, 0)
	expect.Equal(t, "of an added destination", before.Update(named("new", now), now)[dropID{"new", "full"}].samples, 7)
}
