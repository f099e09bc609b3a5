package faults

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// Each scenario here runs twice. The shipped binary must lose no sample. In the build for tests the guard against the loss is switched off,
// and samples must be lost: otherwise the scenario, or the checker, proves nothing.

// The storage is down, the nodes take snapshots, and one node is replaced. When the new node leads, it delivers every batch that the
// storage still lacks.
func TestReplacedNodeGetsTheWholeBacklog(t *testing.T) {
	replaceNodeAfterSnapshots(t, nil).Finish()
}

// With the stock stores of the Raft library a replaced node gets a snapshot instead of the log: it lacks batches, and samples are lost.
func TestControlReplacedNodeMissesTheBacklog(t *testing.T) {
	harness.OnlyForRelease(t)
	replaceNodeAfterSnapshots(t, []string{"stock-stores"}).checkSamplesAreLost()
}

// replaceNodeAfterSnapshots replaces a node while the storage is down and after every node has taken a snapshot. It returns when the new
// node has led and has delivered all that it can.
func replaceNodeAfterSnapshots(t *testing.T, seams []string) *rig {
	r := newRigWithSeams(t, seams)
	r.Set("storage", "max_bytes", "64MiB").Start() // a snapshot after every 2 MiB
	r.Storage.Down()
	a := r.Source("a")
	a.Series, a.Padding, a.Shards = 800, 70, 8
	a.Burst(40) // many entries: after a snapshot the log still keeps a few
	for _, n := range r.Nodes {
		n.WaitMetric(`highlander_raft_snapshots_total{outcome="taken"}`, func(taken float64) bool { return taken >= 1 })
	}
	lost := r.Followers()[0]
	r.Replace(lost)
	for _, n := range r.Others(lost) { // so that only the replaced node can deliver
		r.wire.SetBetween([]string{n.ID}, []string{"lts"}, Link{Cut: true})
	}
	r.Storage.Up()
	expect.Eventually(t, lost.ID+" to lead, and the end of the backlog", func() error {
		if err := lost.TryLead(); err != nil {
			return err
		}
		return r.checkBacklogEnded(lost)
	})
	r.wire.Heal()
	return r
}

// Nodes A and B acknowledge batches while C is cut off. B loses its disk, and A is cut off. C asks the wiped B for its vote and must not
// get it: C would lead without the acknowledged batches.
func TestWipedNodeElectsNobody(t *testing.T) {
	r, elected := askWipedNodeForVote(t, nil)
	if elected {
		t.Error("a node that lacks acknowledged batches was elected")
	}
	r.Finish()
}

// Without the check of identities the wiped node votes for a node that lacks acknowledged batches, and samples are lost.
func TestControlWipedNodeElectsWrongLeader(t *testing.T) {
	harness.OnlyForRelease(t)
	r, elected := askWipedNodeForVote(t, []string{"any-identity"})
	if !elected {
		t.Fatal("C was not elected")
	}
	r.checkSamplesAreLost()
}

// askWipedNodeForVote plays the scenario of TestWipedNodeElectsNobody, and says whether C was elected.
func askWipedNodeForVote(t *testing.T, seams []string) (r *rig, elected bool) {
	r = newRigWithSeams(t, seams)
	r.Start()
	a := r.Leader()
	b, c := r.Others(a)[0], r.Others(a)[1]
	r.Storage.Down()
	r.wire.Split(c.ID)
	r.Source("a", a, b).Burst(200)
	b.Kill()
	b.Wipe()
	r.wire.Split(a.ID)
	r.wire.SetBetween([]string{c.ID}, []string{b.ID, "lts", "a", "b"}, Link{}) // A and C never reach each other
	b.Start().WaitUp()
	expect.Eventually(t, "C to lead, or to be refused again and again", func() error {
		s, err := c.Status()
		if err != nil {
			return err
		}
		if elected = s.Node.Role == "leader"; elected {
			return c.Ready() // until C is ready it has committed nothing, and A could still lead instead
		}
		refused, err := b.Metric(`highlander_cluster_connections_refused_total{reason="identity"}`)
		return expect.ErrorUnless(err == nil && refused >= 20, "%s is %s, %v refused, %v", c.ID, s.Node.Role, refused, err)
	})
	if elected {
		// C will overwrite entries that A has applied. If A then won an election, it would never be ready, and nobody would
		// deliver. After a restart, its state comes from its log again.
		a.Kill()
		a.Start().WaitUp()
	}
	r.wire.Heal()
	r.Storage.Up()
	expect.Eventually(t, "the end of the backlog", func() error { return r.checkBacklogEnded(r.Leader()) })
	return r, elected
}

// newRigWithSeams prepares a rig in which no switchover is allowed. Its nodes run the build for tests with these seams, or the shipped
// binary if seams is nil.
func newRigWithSeams(t *testing.T, seams []string) *rig {
	r := newRig(t)
	r.Rules.Backfill = false
	for _, n := range r.Nodes {
		n.Seams = seams
	}
	return r
}

// checkBacklogEnded returns an error while a node can still deliver: it shows a backlog, and the storage is not blocked.
func (r *rig) checkBacklogEnded(n *harness.Node) error {
	d, err := n.Destination(r.Storage.Name)
	return errors.Join(err, expect.ErrorUnless(d.Backlog.Samples == 0 || d.State == "blocked", "%+v", d))
}

// checkSamplesAreLost fails the test unless the checker finds that acknowledged samples are missing at the storage.
func (r *rig) checkSamplesAreLost() {
	r.T.Helper()
	h := r.Log.History()
	n := len(missingSamples(h, nil))
	r.T.Logf("%d of %d acknowledged samples lost", n, h.AcceptedCount())
	if n == 0 {
		r.T.Error("nothing was lost: the scenario proves nothing")
	}
}

// The shipped binary does not contain the seams of the build for tests, so its environment cannot switch off a guard.
func TestShippedBinaryHasNoSeams(t *testing.T) {
	harness.OnlyForRelease(t)
	for path, want := range map[string]bool{harness.Binary(t): false, harness.SeamsBinary(t): true} {
		data, err := os.ReadFile(path)
		expect.NoError(t, err)
		for _, word := range []string{"HIGHLANDER_SEAMS", "this is a build for tests"} {
			if bytes.Contains(data, []byte(word)) != want {
				t.Errorf("%s: contains %q is %v, want %v", path, word, !want, want)
			}
		}
	}
}
