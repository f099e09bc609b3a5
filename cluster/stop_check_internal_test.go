package cluster

import (
	"fmt"
	"strings"
	"testing"
)

// nodesIn returns n1, n2, … in the given states, such as "ok full down".
func nodesIn(states string) (nodes []NodeStatus) {
	for i, state := range strings.Fields(states) {
		node := NodeStatus{Name: fmt.Sprint("n", i+1), Voter: state != "joining", Reachable: state != "down"}
		node.Info.Room = &Room{IsUnusable: state == "unusable", HasShrunk: state == "shrunk"}
		node.Info.Full = state == "full" || !node.Health().HasRoom
		if state == "behind" {
			node.Lag = &Lag{}
		}
		nodes = append(nodes, node)
	}
	return nodes
}

func TestRefusalDuringADiskReplacementNamesWhatIsMissing(t *testing.T) {
	nodes := nodesIn("ok ok down")
	nodes[2].Failure = "10.0.0.3:6746" + otherDirectory + "this is node n3 (uuid-new), not uuid-old"
	got := departure{Node: "n2"}.judge(nodes, "n1").Refusal
	want := "the node at the address of n3 has other data; with a new disk, it must first join and catch up"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRefusalNamesAnotherNodeAtAMembersAddress(t *testing.T) {
	for _, other := range []string{"n4", "n30"} {
		nodes := nodesIn("ok ok down")
		nodes[2].Failure = "10.0.0.3:6746" + otherDirectory + "this is node " + other + " (uuid new), not uuid old"
		got := departure{Node: "n2"}.judge(nodes, "n1").Refusal
		if want := "n1 cannot connect to n3 (" + nodes[2].Failure + ")"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWhetherN2MayStopOrBeRemoved(t *testing.T) {
	for states, want := range map[string]struct{ stop, removal string }{
		"ok ok ok":             {},
		"ok unusable ok":       {},
		"ok down ok":           {},
		"ok ok ok joining":     {},
		"ok ok ok ok unusable": {},
		"full full full":       {},
		"ok unusable shrunk":   {},
		"ok ok behind":         {"n3 has not caught up", "n3 has not caught up"},
		"ok ok unusable":       {"n3 is out of space", "n3 is out of space"},
		"ok behind shrunk":     {"n3 is out of space", "n3 is out of space"},
		"ok ok down joining":   {"n3 is not responding to n1, n4 is still joining", "1 of the 2 remaining"},
		"ok ok ok down":        {stop: "n4 is not responding"},
		"ok ok":                {stop: "at least three nodes"},
		"ok":                   {"the nodes are n1", "the nodes are n1"},
	} {
		for isRemoval, reason := range map[bool]string{false: want.stop, true: want.removal} {
			got := departure{Node: "n2", IsRemoval: isRemoval}.judge(nodesIn(states), "n1").Refusal
			if !strings.Contains(got, reason) || reason == "" && got != "" {
				t.Errorf("%s, removal %v: got %q, want %q", states, isRemoval, got, reason)
			}
		}
	}
}
