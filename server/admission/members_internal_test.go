package admission

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// membersIn returns n1, n2, … in the given states, such as "ok full+joining down". n1 leads.
func membersIn(states string) (members []cluster.NodeStatus) {
	for i, state := range strings.Fields(states) {
		is := func(word string) bool { return strings.Contains(state, word) }
		m := cluster.NodeStatus{Name: fmt.Sprint("n", i+1), Leader: i == 0, Voter: !is("joining"), Reachable: !is("down")}
		m.Info.Full = is("full") || is("unusable") || is("shrunk")
		m.Info.NearlyFull = m.Info.Full
		if !is("old") {
			m.Info.Room = &cluster.Room{IsUnusable: is("unusable"), HasShrunk: is("shrunk"), Shortfall: 10, Compacted: 100}
		}
		if is("behind") {
			m.Lag = &cluster.Lag{}
		}
		members = append(members, m)
	}
	return members
}

func TestWhichFullNodesRejectWritesAndCauseDrops(t *testing.T) {
	for states, want := range map[string]struct{ rejects, drops, limitsShares bool }{
		"ok ok ok":              {},
		"ok ok full":            {true, true, true},
		"ok ok full+old":        {true, true, true},
		"ok ok full+behind":     {true, false, true},
		"ok ok ok full+joining": {},
		"ok ok unusable":        {},
		"ok down unusable":      {rejects: true},
		"ok behind unusable":    {rejects: true},
		"unusable ok ok":        {rejects: true},
		"unusable":              {rejects: true},
		"ok ok shrunk":          {},
		"ok down shrunk":        {rejects: true},
		"shrunk ok ok":          {rejects: true},
		"shrunk":                {true, true, true},
		"ok shrunk shrunk":      {true, true, true},
		"full full unusable":    {true, true, true},
		"ok shrunk unusable":    {true, true, true},
		"ok unusable unusable":  {rejects: true},
	} {
		full, seen := fullMembers(membersIn(states)), new(downtime).apply(membersIn(states), time.Unix(1, 0))
		expect.Equal(t, states+": rejects", len(full) > 0, want.rejects)
		expect.Equal(t, states+": drops", len(full) > 0 && wouldDropHelp(seen, 10, 100), want.drops)
		expect.Equal(t, states+": limits shares", IsAnyNearlyFull(seen), want.limitsShares)
	}
	full := membersIn("ok ok full")
	expect.Equal(t, "drops too little", wouldDropHelp(full, 9, 100), false)
	expect.Equal(t, "drops before the last drop has taken effect", wouldDropHelp(full, 10, 101), false)
}

func TestShrunkDiskCausesDropsOnlyAfterALongDowntime(t *testing.T) {
	var down downtime
	drops := func(states string, minute int64) bool {
		members := down.apply(membersIn(states), time.Unix(60*minute, 0))
		return len(fullMembers(members)) > 0 && wouldDropHelp(members, 10, 100)
	}
	expect.Equal(t, "drops while all nodes run", drops("ok ok shrunk", 0), false)
	expect.Equal(t, "drops during a reboot", drops("ok down shrunk", 9), false)
	expect.Equal(t, "drops later", drops("ok down shrunk", 10), true)
	expect.Equal(t, "drops if the others are a majority", drops("ok ok ok down shrunk", 11), false)
	expect.Equal(t, "drops after the return", drops("ok ok shrunk", 12), false)
	expect.Equal(t, "drops during the next reboot", drops("ok down shrunk", 13), false)
}
