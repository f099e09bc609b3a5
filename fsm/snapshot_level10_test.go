package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// stateOfLevel10 adds the copy of a postponed sample, a site, a former site, and destinations that are added, changed,
// renamed and unconfigured.
func stateOfLevel10(t *testing.T) *machine {
	m := stateOfLevel9(t)
	m.refuses(fsm.ErrFeatureLevel, "site", &fsm.SiteOp{Group: prod, IsSite: true})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level10, Time: 151})
	m.sendCopy()

	east := fsm.GroupID{Name: "east"}
	m.refuses(fsm.ErrUnknown, "east", &fsm.SiteOp{Group: east, IsSite: true})
	m.must(&fsm.Switchover{Group: east, To: "site", Reason: fsm.ReasonFirst, Time: 157})
	m.must(&fsm.SiteOp{Group: east, IsSite: true, Time: 163})
	m.must(&fsm.SiteOp{Group: prod, Time: 167})

	shop := fsm.Configured{Name: "shop", URL: "http://shop", Entry: fsm.Entry{Tenant: "t1", Account: "a1", Login: "l1", Rules: "r1"}}
	m.configure(173, shop)
	shop.Name, shop.FormerName = "store", "shop"
	shop.Entry = fsm.Entry{Tenant: "t2", Account: "a2", Login: "l2", Rules: "r2", IsFlag: true}
	m.configure(179, shop)
	m.must(&fsm.Configure{Unconfigured: []string{"added"}, GiveUp: "store", Time: 181})
	return m
}

func TestGoldenSnapshotOfLevel10(t *testing.T) {
	m := stateOfLevel10(t)
	checkGoldenSnapshot(t, fsm.Level10, m)

	f := restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "groups with a record of a site", len(f.Sites()), 2)
	expect.Equal(t, "sites", [...]bool{f.Sites()[fsm.GroupID{Name: "east"}], f.Sites()[prod]}, [...]bool{true, false})
	expect.Equal(t, "a copy holds the log", f.CopyHold(prod).From > 0, true)
	expect.Equal(t, "changes", len(f.Changes()), 2)
	late := &fsm.LateBatch{Destination: "shop"}
	late.Destination = f.PresentName(late.Destination, 1)
	expect.Equal(t, "name after the rename", late.Destination, "store")
}
