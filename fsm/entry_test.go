package fsm_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func configured(name, account, rules string) fsm.Configured {
	return fsm.Configured{Name: name, URL: "http://lts", Entry: fsm.Entry{Tenant: account, Account: account, Login: account, Rules: rules}}
}

func (m *machine) configure(at int64, list ...fsm.Configured) {
	m.t.Helper()
	m.must(&fsm.Configure{Destinations: list, Time: at})
}

func readyAtLevel10(t *testing.T) *machine {
	m := ready(t)
	m.refuses(fsm.ErrFeatureLevel, "level 10", &fsm.Configure{})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level10})
	m.configure(1, configured("lts", "a", "all"))
	return m
}

func TestChangesStayUntilEveryCursorHasPassedThem(t *testing.T) {
	m := readyAtLevel10(t)
	expect.Equal(t, "changes by the first record", len(m.Changes()), 0)
	rest, shop := configured("lts", "a", "no shop"), configured("shop", "b", "shop")
	m.configure(2, shop, rest)
	at := m.index
	m.configure(2, shop, rest)
	expect.Equal(t, "changes after a repeat", len(m.Changes()), 2)
	expect.Equal(t, "changes", [2]fsm.Change(m.Changes()), [2]fsm.Change{
		{Index: at, Destination: "shop", After: shop.Entry},
		{Index: at, Destination: "lts", Before: configured("lts", "a", "all").Entry, After: rest.Entry},
	})
	added, _ := m.Destination("shop")
	expect.Equal(t, "index of the addition", [...]uint64{added.Cursor, added.AddedIndex, added.OwnAfter()}, [...]uint64{at, at, at})

	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "shop"})
	expect.Equal(t, "a forgotten destination's change", m.Changes()[0], fsm.Change{Index: at, After: shop.Entry})
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: at})
	expect.Equal(t, "changes after the cursor has passed", len(m.Changes()), 0)
}

func TestLeadersWithDifferentFilesAddABoundedNumberOfChanges(t *testing.T) {
	m := readyAtLevel10(t)
	m.configure(1, configured("shop", "b", "shop"))
	first := m.Changes()[0]
	for i := range fsm.ChangesMax + 10 {
		m.configure(1, configured("lts", "a", fmt.Sprint(i%2)))
	}
	expect.Equal(t, "changes", len(m.Changes()), fsm.ChangesMax)
	expect.Equal(t, "the change that was made only once", m.Changes()[0], first)
}

func TestStateRecordsWhenADestinationChanged(t *testing.T) {
	m := readyAtLevel10(t)
	check := func(tenantChanged, unconfigured int64, ownAfter uint64) {
		t.Helper()
		d, _ := m.Destination("lts")
		expect.Equal(t, "times", [...]int64{d.TenantChanged, d.Unconfigured}, [...]int64{tenantChanged, unconfigured})
		expect.Equal(t, "own after", d.OwnAfter(), ownAfter)
	}
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: 3})
	m.must(&fsm.Configure{Unconfigured: []string{"lts"}, Time: 5})
	m.must(&fsm.Configure{Unconfigured: []string{"lts"}, Time: 6})
	check(0, 5, 1)
	m.configure(7, configured("lts", "a", "all"))
	check(0, 0, 1)
	m.configure(8, configured("lts", "b", "all"))
	check(8, 0, 3)
}

// The names have the same length, and sort alike, so that the snapshots can be compared.
func TestRenameLeavesNothingUnderTheFormerName(t *testing.T) {
	m := stateOfLevel9(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level10})
	before, _ := m.Destination("lts")
	m.configure(1, fsm.Configured{Name: "ltz", FormerName: "lts", URL: before.URL})
	after, _ := m.Destination("ltz")
	before.Name = "ltz"
	expect.Equal(t, "destination", fmt.Sprint(after), fmt.Sprint(before))
	expect.Equal(t, "uses of the former name, of which one is the rename", bytes.Count(snapshotBytes(t, m.FSM), []byte("\x03lts")), 1)
}

func TestLateBatchesFollowRenames(t *testing.T) {
	m := readyAtLevel10(t)
	renamed := configured("new", "a", "all")
	renamed.FormerName = "lts"
	m.configure(2, renamed)
	isForNew := func(named string, index uint64) bool {
		late := &fsm.LateBatch{Destination: m.PresentName(named, index)}
		return late.IsFor("new")
	}
	expect.Equal(t, "before the rename", [...]bool{isForNew("lts", m.index-1), isForNew("new", m.index-1), isForNew("", m.index-1)}, [...]bool{true, false, true})
	expect.Equal(t, "after it", [...]bool{isForNew("lts", m.index+1), isForNew("new", m.index+1)}, [...]bool{false, true})
}
