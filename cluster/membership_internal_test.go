package cluster

import (
	"testing"

	"github.com/highlander-io/highlander/cluster/transport"
)

func TestIsReplaced(t *testing.T) {
	node := func(name, uuid string, voter bool) member {
		return member{transport.Peer{Name: name, UUID: uuid}, voter}
	}
	a1, b1, a2, a3 := node("a", "1", true), node("b", "1", true), node("a", "2", false), node("a", "3", false)
	voter, ready := node("a", "3", true), node("a", "ready", false)
	for _, test := range []struct {
		members []member
		old     member
		want    bool
	}{
		{[]member{a1, b1}, a1, false},
		{[]member{a1, b1, a2}, a1, false},     // the new node has no vote yet
		{[]member{a1, b1, a2}, a2, false},     // the successor itself
		{[]member{a1, b1, a2, a3}, a2, true},  // replaced before it had a vote
		{[]member{a1, b1, a2, a3}, a1, false}, // still not yet
		{[]member{a1, b1, ready}, a1, true},
		{[]member{a1, b1, voter}, a1, true},
		{[]member{a1, b1, voter}, b1, false},
	} {
		mayFollow := func(uuid string) bool { return uuid == "ready" }
		if got := isReplaced(test.members, test.old, mayFollow); got != test.want {
			t.Errorf("%v in %v: %v, want %v", test.old, test.members, got, test.want)
		}
	}
}
