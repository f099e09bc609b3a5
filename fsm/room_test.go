package fsm

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// fill adds groups of a tenant until there are as many groups in all as given. It does not apply entries, to be fast.
func (m *machine) fill(like GroupID, groups int, at int64) {
	for i := 1; len(m.state.groups.byID) < groups; i++ {
		g := m.state.groups.create(GroupID{Tenant: like.Tenant, Name: fmt.Sprint(like.Name, "g", i)})
		g.Current = m.state.groups.findOrAddSource(g, "a").Name
		g.noteActivity(at)
	}
}

// While there are too many groups, nothing is lost: samples of a new group are counted for the group without a name.
func TestGroupsAreBounded(t *testing.T) {
	m := ready(t)
	first := func(name string) *Switchover {
		return &Switchover{Group: GroupID{"small", name}, To: "a", Reason: ReasonFirst, Time: m.state.marks.clock}
	}
	m.fill(GroupID{Tenant: "small"}, 100, 1)
	m.fill(GroupID{Tenant: "flood"}, GroupsMax-1, 2)
	m.must(first("last")) // that fits
	m.must(&SourceOp{Op: OpPin, Group: GroupID{"small", "g1"}, Source: "a"})
	expect.Equal(t, "verdict", m.send(withoutSource, func(b *Batch) { b.Group.Name = "more" }), Accepted)
	if g, ok := m.Group(GroupID{}); !ok || g.Samples.Accepted != 10 {
		t.Fatalf("no room and not counted: %+v", g)
	}

	// Silent groups make room, first those of the tenant that has most of them.
	m.send(at(1000 + groupIdleMin.Milliseconds()))
	m.must(first("new"))
	count := map[string]int{}
	for id := range m.state.groups.byID {
		count[id.Tenant]++
	}
	if count["small"] != 101 || count["flood"] != GroupsMax-101-groupsForgotten || count[""] != 2 {
		t.Errorf("groups by tenant: %v", count)
	}

	// A group in which nothing was ever accepted is not waited for. Busy groups stay, and so do a pinned one and the group without a name.
	m.fill(GroupID{Tenant: "busy"}, GroupsMax-1, 1)
	for id, g := range m.state.groups.byID {
		if id != (GroupID{"small", "g1"}) && id != (GroupID{}) {
			g.noteActivity(m.state.marks.clock)
		}
	}
	m.state.groups.create(GroupID{Name: "empty"}).noteActivity(m.state.marks.clock)
	m.must(first("newest"))
	m.refuses(ErrLimit, "", first("one more"))
	audit(t, m.FSM)
}

// All groups together have at most SourcesAllMax sources. Beyond that, each group has four sources, and all that are needed.
func TestSourcesOfAllGroupsAreBounded(t *testing.T) {
	m := ready(t)
	seq := uint64(0)
	count := func(id GroupID, change StandbyCounters, names ...string) *Group {
		seq++
		counts := GroupCounters{Group: id, Standby: map[string]StandbyCounters{}}
		for _, name := range names {
			counts.Standby[name] = change
		}
		m.must(&Counters{Origin: "n1", Seq: seq, Groups: []GroupCounters{counts}})
		return m.state.groups.byID[id]
	}
	invented := make([]string, SourcesMax)
	for i := range invented {
		invented[i] = fmt.Sprint("pod-", i)
	}
	for i := range SourcesAllMax / SourcesMax {
		count(GroupID{Name: fmt.Sprint("flooded", i)}, StandbyCounters{}, invented...)
	}
	standbys := []string{"b", "c", "d", "e", "f"}
	if g := count(prod, StandbyCounters{Requests: 1, Buffered: 1}, standbys...); len(g.Sources) != 6 {
		t.Errorf("with buffered requests of five standbys: %+v", g.Sources)
	}
	m.must(&Switchover{Group: prod, FromEpoch: 1, To: "new", Reason: ReasonSilence})
	if g := count(prod, StandbyCounters{Buffered: -1, Discarded: 1}, standbys...); len(g.Sources) != sourcesGranted || g.findSource("new") == nil {
		t.Errorf("when no standby is needed any more: %+v", g.Sources)
	}
	for i := range 2 * sourcesGranted {
		m.send(withoutSource, from(fmt.Sprint("host", i)))
	}
	if n := len(m.group().Sources); n > sourcesGranted+1 {
		t.Errorf("%d sources, most of which have sent one batch", n)
	}
	audit(t, m.FSM)
}

func TestLargestGroupsFitIntoBytes(t *testing.T) {
	m := ready(t)
	for i, name := range []string{"c", "b", "a"} {
		g := m.state.groups.create(GroupID{Name: name})
		m.state.groups.findOrAddSource(g, "long-name").Received = uint64(i)
		g.Samples.Received = uint64(i)
	}
	delete(m.state.groups.byID, prod)
	one := m.state.groups.byID[GroupID{Name: "a"}].sizeAsText()
	expect.Equal(t, "bytes of a group", one, 2*(lineBytes+len("a"))+len("long-name"))
	for _, tt := range []struct {
		bytes int
		want  string
	}{{3 * one, "[a b c]"}, {3*one - 1, "[a b]"}, {2 * one, "[a b]"}, {one, "[a]"}, {one - 1, "[]"}} {
		groups, left := m.LargestGroups(tt.bytes)
		names := make([]string, 0, len(groups))
		for _, g := range groups {
			names = append(names, g.ID.Name)
		}
		if got := fmt.Sprint(names); got != tt.want || left != 3-len(groups) {
			t.Errorf("%d bytes: %s and %d more, want %s", tt.bytes, got, left, tt.want)
		}
	}
}
