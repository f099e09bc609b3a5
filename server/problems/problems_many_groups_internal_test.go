package problems

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestManySilentGroupsAreOneProblem(t *testing.T) {
	l := healthy()
	add := func(name, pinned string, a, b int) {
		sources := []api.SourceStatus{heard("a", a), heard("b", b)}
		l.Groups = append(l.Groups, api.GroupStatus{Name: name, Current: "a", Pinned: pinned, Sources: sources})
	}
	for i := range 200 {
		add(fmt.Sprintf("site%03d", i), "", 300, 300)
		add(fmt.Sprintf("pair%03d", i), "", 0, 300)
	}
	add("pinned", "a", 300, 0)
	found := l.FindAsLeader(nil)
	expect.Equal(t, "problems", len(found), 3)
	expect.Equal(t, "the critical one", found[0].Subject, "pinned")
	expect.Equal(t, "silent groups", found[1].Text+". "+found[1].Detail,
		"200 groups have stopped sending: all their sources are silent. site000, site001, site002 and 197 more.")
	expect.Equal(t, "since", found[1].Since, after(3300))
	expect.Equal(t, "groups without a standby", found[2].Text, "200 groups have no standby: each has only one source that is sending")
	for i, want := range [][2]bool{{false, false}, {true, false}, {false, true}} {
		g := &l.Groups[i]
		expect.Equal(t, g.Name, [2]bool{StandsFor(&found[1], g, l.Now), StandsFor(&found[2], g, l.Now)}, want)
	}
}
