package system

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// waitCountersMatchStorage waits until the counters add up and are the same on every node. The delivered samples of each destination must
// equal the samples that its storage has. The text after names the last event for error messages.
func waitCountersMatchStorage(r *harness.Rig, after string, destinations ...*harness.Storage) {
	r.T.Helper()
	for _, lts := range destinations {
		r.WaitDrained(lts.Name)
	}
	r.WaitCounters()
	for _, lts := range destinations {
		distinct := map[history.Sample]bool{}
		for _, s := range lts.Log.History().Received {
			distinct[s] = true
		}
		if delivered := r.Destination(lts.Name).Samples.Delivered; int(delivered) != len(distinct) {
			r.T.Errorf("after %s: %s has %d samples, %d are counted as delivered", after, lts.Name, len(distinct), delivered)
		}
	}
	if r.T.Failed() {
		r.T.Fatalf("after %s", after)
	}
}

// changeLeader makes a follower the leader.
func changeLeader(r *harness.Rig) { r.MakeLeader(r.Followers()[0]) }

// newNoiseSource adds a source of group "noise" that fills logs: each request has 150 KB that do not compress.
func newNoiseSource(r *harness.Rig) *harness.Source {
	s := r.Source("n")
	s.Group, s.Series, s.Padding = "noise", 500, 300
	return s
}

// After elections, killed nodes, a snapshot, a switchover and rejected requests, the counters add up, are the same on every node, and agree
// with the storage.
func TestCountersAddUpOnEveryNode(t *testing.T) {
	r := harness.NewRig(t, 3).Set("storage", "max_bytes", "64MiB").Set("standby", "buffer_bytes", "1MiB").Start()
	r.Base, r.Rules.PerSource = r.Base.Add(-30*time.Second), true
	a, b := r.Source("a"), r.Source("b")
	both := func(n int) {
		a.Burst(n)
		b.Burst(n)
	}
	both(10)
	waitCountersMatchStorage(r, "the first samples", r.Storage)

	changeLeader(r)
	both(10)
	waitCountersMatchStorage(r, "a change of leader", r.Storage)

	for _, n := range r.Nodes {
		n.Kill()
		both(5)
		n.Start().WaitReady()
		both(5)
		waitCountersMatchStorage(r, "kill -9 of "+n.ID, r.Storage)
	}

	replaceNodeBySnapshot(r, func() { both(5) })
	waitCountersMatchStorage(r, "a snapshot was installed", r.Storage)

	b.Burst(10) // buffered samples that are newer than all samples of a
	r.Leader().Must("source", "promote", "g", "b")
	both(10)
	r.WaitGroup("g", "to count backfilled requests and deduplicated samples", func(g harness.Group) bool {
		return g.Standby.Backfilled > 0 && g.Samples.Deduplicated > 0
	})
	waitCountersMatchStorage(r, "a switchover", r.Storage)

	for want, points := range map[int][]harness.Point{
		400: {harness.NewPoint("__name__", "twice"), harness.NewPoint("job", "nameless")},
		204: {harness.NewPoint("__name__", "other")},
	} {
		for _, n := range r.Nodes[:2] {
			if status, answer := r.Write(n, "g", "b", points...); status != want {
				t.Fatalf("%v: %d %s, want %d", points, status, answer, want)
			}
		}
	}
	r.WaitGroup("g", "to count duplicate and rejected samples", func(g harness.Group) bool {
		return g.Samples.Duplicate >= 2 && g.Samples.Rejected["missing_name"] == 2
	})
	waitCountersMatchStorage(r, "a request that came twice, and one bad series", r.Storage)
	r.Check(r.Storage)
}

// replaceNodeBySnapshot waits until every node has removed the first entries of its log. Then it gives a follower an empty disk, so that
// this node needs a snapshot. The function meanwhile runs while the node is down.
func replaceNodeBySnapshot(r *harness.Rig, meanwhile func()) {
	r.T.Helper()
	noise := newNoiseSource(r)
	expect.Eventually(r.T, "a log that was cut", func() error {
		noise.Burst(10)
		for _, n := range r.Nodes { // any of them may lead when the node joins
			s, err := n.Status()
			if err != nil || s.Storage.FirstIndex <= 1 {
				return fmt.Errorf("node %s: %+v, %v", n.ID, s.Storage, err)
			}
		}
		return nil
	})
	n := r.Followers()[0]
	r.Replace(n, meanwhile)
	if s, err := n.Status(); err != nil || s.Storage.FirstIndex <= 1 {
		r.T.Fatalf("node %s has the log from entry %d on, %v: no snapshot was installed", n.ID, s.Storage.FirstIndex, err)
	}
}
