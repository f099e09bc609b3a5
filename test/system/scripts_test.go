package system

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

// Each command reports a change the first time, and succeeds without one the second time.
func TestScriptCanRunTwice(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	follower, other := r.Followers()[0], r.Followers()[1]
	expectChanged := func(n *harness.Node, line string, want bool) {
		t.Helper()
		out := n.Must(strings.Fields(line + " --output json")...)
		var got struct{ Changed *bool }
		if err := json.Unmarshal([]byte(out), &got); err != nil || got.Changed == nil || *got.Changed != want {
			t.Errorf("%s: want changed = %v, got %v in\n%s", line, want, err, out)
		}
	}
	twice := func(n *harness.Node, lines ...string) {
		t.Helper()
		for _, line := range lines {
			expectChanged(n, line, true)
			expectChanged(n, line, false)
		}
	}
	a, b := r.Pair()
	twice(follower, "source promote g b", "source pin g a", "source unpin g", "source weight g a 0", "source weight g a 5",
		"destination pause lts")
	a.WaitAccepted(3)
	a.Stop()
	b.Stop()
	twice(follower, "destination skip lts", "destination resume lts")
	expectChanged(follower, "destination replay lts --give-up", false)
	expectChanged(follower, "cluster join "+other.ClusterAddr, false)

	expectChanged(follower, "source forget --ignore-not-found g none", false)
	expectChanged(follower, "source forget --ignore-not-found none a", false)

	leader := r.Leader()
	expectChanged(follower, "cluster transfer-leadership "+leader.ID, false)
	twice(other, "cluster leave --ignore-not-found")
	twice(follower, "cluster transfer-leadership "+follower.ID)
	twice(follower, "cluster remove --force --ignore-not-found "+leader.ID)
}
