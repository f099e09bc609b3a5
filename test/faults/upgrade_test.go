package faults

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// While sources write, each node is replaced by a later version with one feature level more. The cluster's level rises after the last node
// is replaced, and only then the log gets entries of the new kind. A node of the old version that starts after that ends and says why.
func TestRollingUpgrade(t *testing.T) {
	harness.OnlyForRelease(t)
	r := newRig(t)
	r.Rules.Backfill = false // no switchover: no sample of the standby may arrive
	a, b := r.Set("sources", "failover_timeout", "10m").Start().Pair()
	r.waitLevel(fsm.FeatureLevel)
	var before uint64
	for i, n := range r.Nodes {
		before = r.Status().Storage.LastIndex
		n.Stop()
		n.Seams = []string{"next-level"}
		n.Start().WaitReady()
		if i == 0 { // as the leader, the only new node must not write entries that the old nodes do not know
			r.MakeLeader(n)
			r.waitStandbyCounted(b)
		}
		r.waitGroupAccepted(a)
	}
	r.waitLevel(fsm.FeatureLevel + 1)
	r.checkNewKindFollowsLevel(before)

	old := r.Followers()[0]
	old.Stop()
	for _, wiped := range []bool{false, true} {
		if wiped {
			old.Wipe()
		}
		old.Seams = nil
		old.Start().WaitEnd(fmt.Sprint("feature level ", fsm.FeatureLevel+1), fmt.Sprint("this build supports ", fsm.FeatureLevel),
			"start a newer version")
		r.waitGroupAccepted(a)
	}
	old.Seams = []string{"next-level"}
	old.Start().WaitReady()
	r.WaitVoters(3)
	r.waitGroupAccepted(a)
	r.Finish()
}

// waitLevel waits until all nodes show this feature level.
func (r *rig) waitLevel(want uint64) {
	r.WaitEverywhere(fmt.Sprintf("feature level %d", want), func(s harness.Status) error {
		return expect.ErrorUnless(s.Cluster.FeatureLevel == want, "it is %d", s.Cluster.FeatureLevel)
	})
}

// waitStandbyCounted waits until the leader has committed the counters of a standby two more times. Between the two commits the leader has
// asked the other nodes for their state.
func (r *rig) waitStandbyCounted(standby *harness.Source) {
	var before uint64
	for range 3 {
		before = r.WaitGroup(standby.Group, "to count more requests of a standby", func(g harness.Group) bool {
			return g.Standby.Requests != before
		}).Standby.Requests
	}
}

// checkNewKindFollowsLevel waits until each log has an entry of the new kind. It requires that this entry comes after the one that raised
// the feature level, and that the level rose after the given index.
func (r *rig) checkNewKindFollowsLevel(index uint64) {
	r.T.Helper()
	for _, n := range r.Nodes {
		expect.Eventually(r.T, "an entry of the new kind on "+n.ID, func() error {
			raised, added := findNewKind(n)
			if raised <= index || added != 0 && added <= raised {
				r.T.Fatalf("%s: the last old node was there until entry %d, the level rose with entry %d, the new kind begins at %d", n.ID, index, raised, added)
			}
			return expect.ErrorUnless(added != 0, "there is none")
		})
	}
}

// findNewKind reads a node's log. It returns the index of the entry that raised the feature level last, and of the first entry that the
// shipped binary does not know; 0 if there is none.
func findNewKind(n *harness.Node) (raised, added uint64) {
	for line := range strings.Lines(n.Must("wal", "dump", "--output", "json")) {
		var entry struct {
			Index  uint64
			Kind   string
			Detail json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			panic("BUG: " + err.Error() + ": " + line)
		}
		switch {
		case entry.Kind == "cluster" && strings.Contains(string(entry.Detail), fmt.Sprint(`"feature_level":`, fsm.FeatureLevel+1)):
			raised = entry.Index
		case entry.Kind == "unknown" && added == 0:
			added = entry.Index
		}
	}
	return raised, added
}
