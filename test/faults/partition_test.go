package faults

import (
	"errors"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A leader is cut off from the other voters, together with sources and a fourth node that has no vote. It answers no request with 204 or
// 202, since two of four nodes are no majority of three voters. Its status is marked as stale.
func TestDeposedLeaderAcknowledgesNothing(t *testing.T) {
	r := newRig(t, "n1", "n2", "n3", "n4")
	fourth := r.Nodes[3]
	r.Cluster = harness.ClusterOf(t, r.Nodes[:3]...)
	r.Start()
	leader := r.Leader()

	for tries := 1; !r.startNonvoter(leader, fourth); tries++ {
		if tries == 5 {
			t.Fatal("n4 always has a vote before it can be stopped")
		}
		t.Log("n4 had a vote before it was stopped: again, without it")
		fourth.Kill()
		fourth.Wipe()
		expect.Eventually(t, "the end of n4", func() error {
			answer := leader.Command("cluster", "remove", "n4", "--force")
			s := r.Status()
			return expect.ErrorUnless(len(s.Cluster.Nodes) == 3, "%+v; %+v", s.Cluster.Nodes, answer)
		})
	}
	r.checkDeposedLeader(leader, fourth)
	r.Nodes = append(r.Nodes, fourth)
	r.WaitVoters(4)
	r.Finish()
}

// waitNode waits until node v lists another node as a member of the cluster.
func (r *rig) waitNode(v *harness.Node, id string) (m harness.NodeStatus) {
	expect.Eventually(r.T, "node "+id, func() error {
		s, err := v.Status()
		found := false
		m, found = s.FindNode(id)
		return errors.Join(err, expect.ErrorUnless(found, "nodes %+v", s.Cluster.Nodes))
	})
	return m
}

// startNonvoter starts a node and pauses it as soon as it belongs to the cluster, before it can catch up and get a vote. It returns false
// if the node got a vote nevertheless.
func (r *rig) startNonvoter(leader, n *harness.Node) bool {
	r.wire.SetBetween([]string{n.ID}, r.wire.otherNames(nil), Link{Delay: 260 * time.Millisecond})
	n.Start()
	r.waitNode(leader, n.ID)
	n.Pause()
	r.wire.Split(n.ID) // its last messages must not arrive either
	var m harness.NodeStatus
	expect.Eventually(r.T, n.ID+" out of reach", func() error {
		m = r.waitNode(leader, n.ID)
		return expect.ErrorUnless(!m.Reachable, "%+v", m)
	})
	return !m.Voter
}

// checkDeposedLeader cuts the old leader off from the other voters, together with its companions and sources. It requires that the old
// leader acknowledges nothing and that the other side elects a leader. Then it repairs the links.
func (r *rig) checkDeposedLeader(old *harness.Node, companions ...*harness.Node) {
	r.T.Helper()
	a, b := r.Pair()
	rest := r.Others(old)
	side, here := []string{old.ID}, append([]*harness.Node{old}, companions...)
	for _, v := range companions {
		side = append(side, v.ID)
	}
	// The probes' group has a current source and a standby, known to all nodes before the cut.
	current, standby := r.addProbe("pa", here...), r.addProbe("pb", here...)
	elsewhere := r.addProbe("pb", rest...)
	current.Burst(1)
	standby.Base = r.Base.Add(standby.Step / 2) // so that the samples that pb sends to the two sides differ in time
	standby.Burst(1)
	if current.Accepted.Load() == 0 || standby.Standby.Load() == 0 {
		r.T.Fatalf("want 204 and 202: %s; %s", current.Summary(), standby.Summary())
	}
	before := current.Accepted.Load() + standby.Answered()

	r.MakeLeader(old) // it may have lost the leadership meanwhile
	r.wire.SetBetween(side, []string{rest[0].ID, rest[1].ID, "lts"}, Link{Cut: true})
	r.wire.SetBetween(side, append([]string{"a", "b"}, side...), Link{})
	for _, v := range companions { // only now: before the cut a companion could get a vote
		v.Resume()
	}
	current.Start()
	standby.Start()
	elsewhere.Start()
	var shown harness.Status
	expect.Eventually(r.T, "the status of "+old.ID, func() (err error) {
		shown, err = old.Status()
		return err
	})
	if !shown.Stale {
		r.T.Error("a leader that nobody confirms shows its state as the present one")
	}
	r.waitLeaderAmong(rest...)
	r.WaitAnswered(10, a, b)
	r.pauseSource(elsewhere)
	r.waitGroupAccepted(elsewhere) // the other side has made pb current, so the old leader would lose samples if it answered pb with 202
	for _, s := range []*harness.Source{current, standby} {
		s.WaitFailed(1)
		s.Kill()
	}
	if after := current.Accepted.Load() + standby.Answered(); after != before {
		r.T.Errorf("a leader without a majority answered 2xx: %s; %s", current.Summary(), standby.Summary())
	}
	r.wire.Heal()
	r.WaitAnswered(10, a)
}

// addProbe adds a source of group "p" that writes to the given nodes only.
func (r *rig) addProbe(name string, nodes ...*harness.Node) *harness.Source {
	s := r.Source(name, nodes...)
	s.Group, s.Series, s.Shards, s.Step = "p", 5, 1, 100*time.Millisecond
	return s
}

// Links fail in one direction, are slow or lose packets, or the leader is cut off together with the storage. No sample is lost and no node
// ends.
func TestBadLinksLoseNoSample(t *testing.T) {
	r := newRig(t)
	a, b := r.Start().Pair()
	all := r.wire.otherNames(nil)
	slow := func(link Link) func(*harness.Node) {
		return func(*harness.Node) { r.wire.SetBetween([]string{"n1", "n2", "n3"}, all, link) }
	}
	for _, tt := range []struct {
		name    string
		fault   func(leader *harness.Node)
		replace bool // the fault must cost the leader its place
	}{
		{"the leader is not heard", func(leader *harness.Node) {
			for _, n := range r.Others(leader) {
				r.wire.SetOneWay(leader.ID, n.ID, Link{Cut: true})
			}
		}, true},
		{"the leader hears nobody", func(leader *harness.Node) {
			for _, n := range r.Others(leader) {
				r.wire.SetOneWay(n.ID, leader.ID, Link{Cut: true})
			}
		}, true},
		{"alone with the storage", func(leader *harness.Node) { r.wire.Split(leader.ID, "lts") }, true},
		{"delay", slow(Link{Delay: 20 * time.Millisecond, Jitter: 20 * time.Millisecond}), false},
		{"delay and loss", slow(Link{Delay: 5 * time.Millisecond, Loss: 0.05}), false},
		{"loss", slow(Link{Loss: 0.2}), false},
	} {
		t.Log(tt.name)
		leader := r.Leader()
		tt.fault(leader)
		if tt.replace {
			r.waitLeaderAmong(r.Others(leader)...)
		}
		r.WaitAnswered(10, a, b)
		r.wire.Heal()
		r.WaitReady()
		r.WaitAnswered(10, a)
	}
	r.Finish()
}
