package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// faults are the faults from which the nemesis picks one to three at a time. mendAll ends them all.
var faults = []struct {
	name string
	do   func(*nemesis, *harness.Node)
}{
	{"kill", (*nemesis).killOrPause},
	{"stop", func(_ *nemesis, v *harness.Node) { v.Pause() }},
	{"isolate", func(n *nemesis, v *harness.Node) { n.wire.Split(v.ID) }},
	{"isolate with a", func(n *nemesis, v *harness.Node) { n.wire.Split(v.ID, "a") }},
	{"isolate with b and storage", func(n *nemesis, v *harness.Node) { n.wire.Split(v.ID, "b", "lts") }},
	{"hears nobody", func(n *nemesis, v *harness.Node) {
		for _, other := range n.wire.otherNames([]string{v.ID}) {
			n.wire.SetOneWay(other, v.ID, Link{Cut: true})
		}
	}},
	{"is heard by nobody", func(n *nemesis, v *harness.Node) {
		for _, other := range n.wire.otherNames([]string{v.ID}) {
			n.wire.SetOneWay(v.ID, other, Link{Cut: true})
		}
	}},
	{"one link", func(n *nemesis, v *harness.Node) {
		n.wire.SetBetween([]string{v.ID}, []string{n.randomNode().ID}, Link{Cut: true})
	}},
	{"loss", func(n *nemesis, v *harness.Node) {
		n.wire.SetBetween([]string{v.ID}, n.wire.otherNames(nil), Link{Loss: 0.3})
	}},
	{"delay", func(n *nemesis, v *harness.Node) {
		n.wire.SetBetween([]string{v.ID}, n.wire.otherNames(nil), Link{Delay: 100 * time.Millisecond, Jitter: 200 * time.Millisecond})
	}},
	{"a away", func(n *nemesis, _ *harness.Node) { n.wire.Split("a") }},
	{"b away", func(n *nemesis, _ *harness.Node) { n.wire.Split("b") }},
	{"kill all", func(n *nemesis, _ *harness.Node) {
		for _, v := range n.Nodes {
			n.killOrPause(v)
		}
	}},
	{"transfer leadership", func(n *nemesis, v *harness.Node) {
		to := []string{"", "n1", "n2", "n3"}[n.rand.IntN(4)]
		go func() { _, _, _ = sendCommand(v, "/v1/cluster/transfer-leadership", map[string]string{"node": to}) }()
	}},
	{"uplink down", func(n *nemesis, _ *harness.Node) { n.setUplink(Link{Cut: true}) }},
	{"storage down", func(n *nemesis, _ *harness.Node) { n.Storage.Down() }},
	{"storage hangs", func(n *nemesis, _ *harness.Node) { n.Storage.Hang() }},
	{"storage refuses", func(n *nemesis, _ *harness.Node) {
		status := []int{429, 500, 503, 401, 404}[n.rand.IntN(5)]
		n.Storage.Refuse(harness.Always(harness.Reply{Status: status}))
	}},
	{"storage dies after committing", func(n *nemesis, _ *harness.Node) {
		n.Storage.Refuse(harness.Always(harness.Reply{Status: http.StatusOK, Commit: true, Drop: true}))
	}},
}

// faultsAlone are faults that happen while nothing else is broken. Each of them returns when all nodes run again, or leaves the rest to
// mendAll.
var faultsAlone = []struct {
	name string
	do   func(*nemesis)
}{
	{"wipe", func(n *nemesis) { n.replaceNode(func(*harness.Node) {}) }},
	{"remove and rejoin", func(n *nemesis) {
		n.replaceNode(func(v *harness.Node) {
			_, _, _ = sendCommand(n.Others(v)[0], "/v1/cluster/remove", map[string]string{"node": v.ID})
		})
	}},
	{"leave and rejoin", (*nemesis).leaveAndRejoin},
	{"a silent", func(n *nemesis) { n.silenceSource("a") }},
	{"b silent", func(n *nemesis) { n.silenceSource("b") }},
	{"leader dies in a switchover", (*nemesis).killLeaderInSwitchover},
	{"reload in an outage", (*nemesis).reloadInOutage},
}

// adminPatience is how long an operator waits for the answer to a command. A node that is paused does not answer.
const adminPatience = 5 * time.Second

func sendCommand(v *harness.Node, path string, command any) (status int, answer string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), adminPatience)
	defer cancel()
	return v.Admin(ctx, path, command)
}

// killOrPause ends a node with SIGKILL. If the node has the last copy of buffered standby requests, it is only paused.
func (n *nemesis) killOrPause(v *harness.Node) {
	if !n.hasLastCopies(v) {
		v.Kill()
		return
	}
	v.Pause()
	n.note("paused and not killed: %s", v.ID)
}

// replaceNode kills a random node, gives it an empty disk, and waits until it votes again. The function beforeWipe runs while the node is
// down.
func (n *nemesis) replaceNode(beforeWipe func(*harness.Node)) {
	n.waitAllVote()
	v := n.randomVictim()
	if n.hasLastCopies(v) {
		return
	}
	v.Kill()
	beforeWipe(v)
	n.waitRandomly(0, 1000)
	v.Wipe()
	v.Start()
	if n.rand.IntN(2) == 0 {
		n.wire.Split([]string{"a", "b"}[n.rand.IntN(2)])
	}
	n.waitAllVote()
}

// leaveAndRejoin lets a random node leave the cluster, and join it again with the same disk.
func (n *nemesis) leaveAndRejoin() {
	n.waitAllVote()
	v := n.randomVictim()
	if n.hops[0].hasWitness {
		v = n.Node("n3") // a full node may not leave
	}
	if n.hasLastCopies(v) {
		return
	}
	n.leaveAndReturn(v)
	n.waitAllVote()
}

// leaveAndReturn lets a node leave its cluster, and starts it again so that it joins.
func (n *nemesis) leaveAndReturn(v *harness.Node) {
	n.note("%s leaves", v.ID)
	expect.Eventually(n.T, v.ID+" to leave", func() error { // a node may not leave while another node does not answer
		if !v.Running() {
			return nil
		}
		status, answer, err := sendCommand(v, "/v1/cluster/leave", struct{}{})
		return fmt.Errorf("%d %s, %v", status, answer, err)
	})
	if code, err := v.Process.WaitExit(expect.Patience); err != nil || code != 0 {
		n.T.Fatalf("node %s was to leave and ended with status %d, %v", v.ID, code, err)
	}
	n.waitRandomly(0, 1000)
	v.Args = []string{"--cluster.rejoin"}
	v.Start()
	v.Args = nil
}

// waitAllVote waits until all nodes are ready and vote.
func (n *nemesis) waitAllVote() {
	n.WaitReady().WaitVoters(len(n.Nodes))
}

// silenceSource cuts a source off from all nodes for longer than failover_timeout.
func (n *nemesis) silenceSource(source string) {
	n.wire.Split(source)
	n.waitRandomly(2500, 5000)
}

// killLeaderInSwitchover causes a switchover, if the profile allows one, and kills the leader during it or just after it.
func (n *nemesis) killLeaderInSwitchover() {
	leader := n.leaderSeenByOneNode()
	if leader == nil || n.hasLastCopies(leader) {
		return
	}
	before, err := groupAtOnce(leader)
	if err != nil {
		return
	}
	switch {
	case !n.profile.switchovers:
	case n.rand.IntN(2) == 0:
		n.wire.Split(before.Current) // silence
		n.waitEpoch(leader, before.Epoch)
	default:
		to := map[string]string{"a": "b", "b": "a"}[before.Current]
		go n.operators.giveOrder(leader, history.Promote, to, 0)
		n.waitEpoch(leader, before.Epoch)
	}
	leader.Kill()
	n.waitRandomly(100, 2000)
}

// waitEpoch waits until a node shows a later epoch than the given one, and a moment longer. It gives up after five seconds, as a pin may
// prevent the switchover.
func (n *nemesis) waitEpoch(v *harness.Node, epoch uint64) {
	_ = expect.Poll(5*time.Second, func() error {
		g, err := groupAtOnce(v)
		return errors.Join(err, expect.ErrorUnless(g.Epoch > epoch, "epoch %d", g.Epoch))
	})
	n.waitRandomly(0, 100)
}

// statusAtOnce returns a node's status, or an error after a second: the nemesis does not wait for a paused node.
func statusAtOnce(v *harness.Node) (harness.Status, error) {
	impatient := *v
	impatient.Client = &http.Client{Timeout: time.Second, Transport: v.Client.Transport}
	return impatient.Status()
}

func groupAtOnce(v *harness.Node) (harness.Group, error) {
	s, err := statusAtOnce(v)
	if err != nil {
		return harness.Group{}, err
	}
	g, ok := s.Group("g")
	return g, expect.ErrorUnless(ok, "node %s knows no group g", v.ID)
}

// collectMax is longer than a new leader waits for the standby requests that other nodes have buffered.
const collectMax = 3 * time.Second

// waitCopies waits, after a node has lost its part of the standby buffer, until each buffered request is on two nodes again. It requires
// that one leader has reached all nodes for some seconds: only then it has collected the requests of all nodes.
func (n *nemesis) waitCopies() {
	if !n.profile.oneLoss || n.lost == nil {
		return
	}
	var term uint64
	since := time.Now()
	expect.Eventually(n.T, "two copies of everything in the standby buffer", func() error {
		s, leader, err := n.leaderOfAllNodes()
		if err != nil || s.Cluster.Term != term {
			term, since = s.Cluster.Term, time.Now()
			return errors.Join(err, fmt.Errorf("term %d has just been seen", term))
		}
		single, err := leader.Metric("highlander_standby_buffer_single_copy_requests")
		return errors.Join(err, expect.ErrorUnless(single == 0 && time.Since(since) > collectMax, "%v requests are on one node", single))
	})
	n.lost = nil
}

// leaderOfAllNodes returns the leader and its status, or an error if the leader cannot reach every node.
func (n *nemesis) leaderOfAllNodes() (harness.Status, *harness.Node, error) {
	leader := n.leaderSeenByOneNode()
	if leader == nil {
		return harness.Status{}, nil, errors.New("no leader")
	}
	s, err := statusAtOnce(leader)
	if err == nil && (s.Node.Role != "leader" || s.Stale) {
		err = fmt.Errorf("%s does not lead any more", leader.ID)
	}
	for _, m := range s.Cluster.Nodes {
		if !m.Reachable {
			err = errors.Join(err, fmt.Errorf("%s is out of reach", m.ID))
		}
	}
	return s, leader, err
}

// hasLastCopies says whether a node may have the last copy of buffered standby requests, so that it must not end. If not, it notes that
// this node loses its copies now. Each request is on two nodes, and a process that ends loses its part of the buffer. So one node may end,
// and the next one only after waitCopies.
func (n *nemesis) hasLastCopies(v *harness.Node) bool {
	if n.profile.oneLoss && n.lost != nil && n.lost != v {
		return true
	}
	n.lost = v
	return false
}
