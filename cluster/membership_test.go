package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// dyingLog is a log that fails when its node stores the entry that gives it a vote.
type dyingLog struct {
	*memoryLog
	uuid string
}

func (l dyingLog) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		if slices.ContainsFunc(votersIn(entry), func(s raft.Server) bool { return strings.HasSuffix(string(s.ID), l.uuid) }) {
			return errors.New("the new disk fails as well")
		}
	}
	return l.memoryLog.StoreLogs(entries)
}

// votersIn returns the voters if the entry is a change of nodes.
func votersIn(entry *raft.Log) []raft.Server {
	if entry.Type != raft.LogConfiguration {
		return nil
	}
	return slices.DeleteFunc(raft.DecodeConfiguration(entry.Data).Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// The leader has lost its disk and starts again with the same configuration. It takes its old place. One entry removes the old identity,
// and the next one gives the new node its vote. So the cluster never has four voters of which one is lost, and goes on if the new disk
// fails as soon as the node has its vote.
func TestReplacedNodeTakesItsOldPlace(t *testing.T) {
	rig, nodes, lost := startCluster(t, 3)
	acked := rig.proposeBatches("a", 100, 20, nodes...)
	lost.kill()
	lost.wipe()
	withOptions(func(o *cluster.Options) { o.Log = dyingLog{lost.log, o.Dir.Identity().UUID} })(lost)
	expect.Error(t, lost.start().gone(), nil, "the new disk fails as well")
	acked = append(acked, rig.proposeBatches("b", 100, 20, others(nodes, lost)...)...)
	lost.wipe()
	lost.edit = nil
	lost.start()
	leader := rig.waitForCluster(nodes...)
	lost.waitForStateOf(leader)
	lost.mustHold(acked)
	var before raft.Log // the change of nodes before
	for _, entry := range leader.log.entries(t) {
		n := len(votersIn(&entry))
		if n > 3 || n == 3 && len(votersIn(&before)) == 2 && entry.Term == before.Term && entry.Index != before.Index+1 { // a new leader writes its own first
			t.Errorf("entry %d has %d voters, entry %d before it had %d", entry.Index, n, before.Index, len(votersIn(&before)))
		}
		if n > 0 {
			before = entry
		}
	}
}

// A request to change the nodes has no effect after its sender has stopped waiting, even if it first had to wait for another change.
func TestEndedRequestChangesNoNodes(t *testing.T) {
	duringChange := make(chan func(leader *node), 1)
	rig, nodes, leader := startCluster(t, 3, func(n *node) {
		withOptions(func(o *cluster.Options) {
			o.CheckCandidateRoom = func() error { // a leader calls it in each change of nodes
				if len(duringChange) > 0 && n.IsLeader() {
					(<-duringChange)(n)
				}
				return nil
			}
		})(n)
	})
	ended, end := context.WithCancel(t.Context())
	end()
	remove := func(leader *node) error { return leader.Remove(ended, others(nodes, leader)[0].uuid(), true) }
	waited := make(chan error, 1)
	duringChange <- func(leader *node) { waited <- remove(leader) }
	expect.Error(t, leader.Remove(patientContext(t), "nobody", true), cluster.ErrUnknownNode, "")
	expect.Equal(t, "requests during the change", len(waited), 1)
	expect.Error(t, <-waited, context.Canceled, "another membership change is in progress")
	for range 10 { // the change could begin although its context has ended
		expect.Error(t, remove(leader), context.Canceled, "")
	}
	rig.proposeBatches("after", 1, 1, nodes...)
	expect.Equal(t, "nodes", len(leader.Nodes()), 3)
}

// A leader that leaves the cluster ends, and the others go on with every entry. The node starts again only if the operator allows it to
// rejoin. If the leadership changes meanwhile, the new leader goes on.
func TestLeavingNodeEndsAndIsRemoved(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3)
	acked := rig.proposeBatches("a", 50, 20, nodes...)
	expect.NoError(t, leader.Leave(patientContext(t)))
	expect.Error(t, leader.gone(), cluster.ErrLeft, "")
	expect.Error(t, leader.open(), cluster.ErrLeft, "cluster.rejoin")
	rig.waitForCluster(others(nodes, leader)...).mustHold(acked)
	leader.rejoin = true
	leader.start()
	rig.eventuallyLed("the newcomer is known", nodes, func(next *node) error {
		if next.statusOf(leader).UUID == "" {
			return errors.New("not yet")
		}
		_ = next.TransferLeadership(patientContext(t), "") // may come before or after the last step; both are allowed
		return nil
	})
	rig.waitForCluster(nodes...)
}

// A node that leaves ends even if the answer of the leader is lost, and Raft does not tell it that it was removed.
func TestLeaveWhenTheAnswerIsLost(t *testing.T) {
	rig, nodes, leaving := startCluster(t, 3)
	rest := others(nodes, leaving)
	rig.network.isolate(leaving.address)
	left := make(chan error, 1)
	go func() { left <- leaving.Leave(patientContext(t)) }()
	err := rig.leader(rest...).Remove(patientContext(t), leaving.name, true)
	if err != nil && !errors.Is(err, cluster.ErrUnknownNode) { // an attempt may have removed it although its outcome was unknown
		t.Fatal(err)
	}
	removing := rig.waitForCluster(rest...)
	rig.makeLeader(others(rest, removing)[0], rest...) // a leader that has never sent it anything
	rig.network.reconnect(leaving.address)
	expect.NoError(t, <-left)
	expect.Error(t, leaving.gone(), cluster.ErrLeft, "")
}

// A node is tried at all its possible addresses at once. It is found although two of them do not answer.
func TestNodeIsFoundBesideSilentAddresses(t *testing.T) {
	rig := newRig(t)
	nodes := rig.nodes(3)
	aliases := []string{"old.test:1", "new.test:1"}
	for _, n := range nodes {
		n.join = append(n.join, aliases...)
	}
	startAll(nodes)
	for _, alias := range aliases {
		rig.network.place(alias, nodes[1].BoundAddress())
	}
	rig.waitForCluster(nodes...)
	rig.makeLeader(nodes[0], nodes...)
	silent := serveStrangers(t, func(conn net.Conn) { t.Cleanup(func() { _ = conn.Close() }) })
	rig.network.place(nodes[1].address, silent)
	rig.network.place(aliases[0], silent)
	expect.Error(t, nodes[0].Remove(patientContext(t), "n2", false), cluster.ErrRefused, "alive")
}

// An operator can remove a node or make it the leader by name or UUID, on any node. A removed node that still runs notices it, ends, and
// does not return.
func TestRemoveAndTransfer(t *testing.T) {
	rig, nodes, leader := startCluster(t, 4)
	asked, victim := others(nodes, leader)[0], others(nodes, leader)[1]
	ctx := patientContext(t)
	expect.Error(t, asked.Remove(ctx, "n7", false), cluster.ErrUnknownNode, "n1, n2, n3, n4")
	expect.Error(t, asked.TransferLeadership(ctx, "nobody"), cluster.ErrUnknownNode, "n1, n2, n3, n4")
	expect.Error(t, asked.Remove(ctx, victim.name, false), cluster.ErrRefused, "alive")
	victim.kill()
	expect.NoError(t, asked.Remove(ctx, victim.dir.Identity().UUID, false))
	rest := others(nodes, victim)
	rig.waitForCluster(rest...)
	won, led := asked.electionsWon(), asked.IsLeader()
	expect.NoError(t, others(rest, asked)[0].TransferLeadership(ctx, asked.name))
	expect.Equal(t, "the named node has led when the transfer ends", led || asked.electionsWon() > won, true)
	rig.makeLeader(asked, rest...)
	expect.NoError(t, asked.TransferLeadership(ctx, asked.name), asked.Remove(ctx, asked.name, true)) // the leader itself
	expect.Error(t, asked.gone(), cluster.ErrRemoved, "")
	expect.Error(t, asked.open(), cluster.ErrLeft, "")
	rig.waitForCluster(others(rest, asked)...)
}

// An operator names a node that is down as the next leader. The leader does not begin that transfer, during which it would take no entries.
func TestNoTransferToANodeThatIsDown(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3)
	dead := others(nodes, leader)[0]
	dead.kill()
	rig.proposeBatches("a", 1, 1, nodes...)
	rig.eventuallyLed("the transfer is not begun", nodes, func(leader *node) error {
		ctx, cancel := rig.shortContext()
		defer cancel()
		transferred := make(chan error, 1)
		go func() { transferred <- leader.TransferLeadership(ctx, dead.name) }()
		var refusal error
		for len(transferred) == 0 && refusal == nil {
			_, refusal = leader.propose("x")
		}
		err := <-transferred
		return cmp.Or(refusal, expect.ErrorUnless(strings.Contains(fmt.Sprint(err), dead.name+" is down"), "error %w", err))
	})
}

// A live node is removed only with force. Even force removes no node that the majority needs.
func TestRemovalKeepsTheMajority(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3)
	other, dead := others(nodes, leader)[0], others(nodes, leader)[1]
	dead.kill()
	expect.Error(t, leader.Remove(patientContext(t), other.name, true), cluster.ErrRefused, "not a majority")
	expect.NoError(t, leader.Remove(patientContext(t), dead.name, false))
	expect.Error(t, leader.Remove(patientContext(t), other.name, false), cluster.ErrRefused, "")
	expect.NoError(t, leader.Remove(patientContext(t), other.name, true))
	rig.waitForCluster(leader)
	expect.Error(t, leader.Leave(patientContext(t)), cluster.ErrRefused, "") // a cluster needs one node
	rig.proposeBatches("a", 1, 1, leader)
}

// Running nodes join a single node one after another, and form one cluster. A node that had a cluster of its own leaves it and gets a new
// identity.
func TestJoinAtRunTime(t *testing.T) {
	rig, one := startOne(t)
	acked := rig.proposeBatches("a", 50, 20, one)
	two, three := rig.node("n2").start(), rig.node("n3").start()
	rig.waitForCluster(two)
	rig.waitForCluster(three)
	own := two.uuid()
	two.mustJoin(one)
	three.mustJoin(two) // by way of a follower
	three.waitForStateOf(rig.waitForCluster(one, two, three))
	three.mustHold(acked)
	if two.uuid() == own {
		t.Error("a node that was reset kept its identity")
	}
}

// A node that has decided to move to another cluster takes no more batches, because it would lose them.
func TestNoBatchIsLostByAJoin(t *testing.T) {
	rig, one := startOne(t)
	two := rig.node("n2")
	asked := 0
	withOptions(func(o *cluster.Options) {
		o.HoldsBatches = func() bool {
			if asked++; asked == 2 { // the last time before the node gives up its log
				_, err := two.propose("late")
				expect.Error(t, err, cluster.ErrNotLeader, "")
			}
			return false
		}
	})(two)
	rig.waitForCluster(two.start())
	two.mustJoin(one)
	if asked < 2 {
		t.Errorf("asked %d times for batches", asked)
	}
	rig.waitForCluster(one, two)
	if _, err := two.propose("now"); err != nil && !errors.Is(err, cluster.ErrNotLeader) {
		t.Error(err)
	}
}

// mustJoin joins the cluster by way of a node. It tries again if a handshake takes too long on an overloaded machine.
func (n *node) mustJoin(via *node) {
	n.rig.t.Helper()
	expect.Eventually(n.rig.t, n.name+" to join", func() error { return n.Join(patientContext(n.rig.t), via.address) })
}

func TestJoinIsRefused(t *testing.T) {
	rig, one := startOne(t)
	joiner, twin := rig.node("n2").start(), rig.node("n1")
	twin.address = "twin.test:6746"
	twin.start()
	rig.waitForCluster(joiner)
	rig.waitForCluster(twin)
	empty := rig.node("n3", "n3.test:6746", "n4.test:6746").start()
	rig.network.place("ssh.test:22", serveStrangers(t, func(conn net.Conn) {
		_, _ = io.WriteString(conn, "SSH-2.0-OpenSSH_9.2 and so on, a different kind of server altogether\r\n")
		conn.Close()
	}))
	check := func(who *node, to, want string) {
		t.Helper()
		expect.Error(t, who.Join(patientContext(t), to), cluster.ErrRefused, want)
	}
	check(joiner, "nowhere.test:1", "no node responds at nowhere.test:1")
	check(joiner, "ssh.test:22", "not a highlander cluster port")
	check(joiner, joiner.address, "is this node itself")
	check(joiner, empty.address, "belongs to no cluster yet")
	check(twin, one.address, "is used by a running node")
	acked := rig.proposeBatches("mine", 10, 10, joiner)
	check(joiner, one.address, "has accepted samples")
	joiner.mustHold(acked)
	second := rig.node("n5", joiner.address).start()
	rig.waitForCluster(joiner, second)
	check(second, one.address, "leave it first")
	expect.NoError(t, second.Join(patientContext(t), joiner.address)) // it is a member already
}

// serveStrangers opens a port that belongs to no node, and returns its address.
func serveStrangers(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	expect.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serve(conn)
		}
	}()
	return listener.Addr().String()
}

// Every node shows the status of all nodes. A node that was down returns under another address. The leader finds it by its UUID and commits
// the new address. Then the leader itself returns under another address.
func TestNodesReturnUnderNewAddresses(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3)
	waitForStatus := func(down *node) {
		t.Helper()
		rig.eventuallyLed("the right status of all nodes", nodes, func(leader *node) error {
			for _, n := range others(nodes, down) {
				for i, s := range n.Nodes() {
					of := nodes[slices.IndexFunc(nodes, func(n *node) bool { return n.name == s.Name })]
					up := of != down
					if s.Address != of.address || s.Leader != (of == leader) || !s.Voter ||
						s.Reachable != up || up && s.Info.Version != "test" {
						return fmt.Errorf("%s shows as node %d %+v", n.name, i, s)
					}
				}
			}
			return nil
		})
	}
	for _, moved := range []*node{others(nodes, leader)[0], leader} {
		old := moved.address
		moved.stop()
		waitForStatus(moved)
		moved.address = "moved-" + moved.name + ".test:1"
		rig.network.place(old, "127.0.0.1:1") // no node is there
		moved.start()
		waitForStatus(nil)
		rig.waitForCluster(nodes...)
	}
}

// A new node has a wrong address at first. After the correction it joins. It is ready only when it votes.
func TestNewNodeCorrectsItsAddress(t *testing.T) {
	rig, one := startOne(t)
	two := rig.node("n2", one.address)
	withOptions(func(o *cluster.Options) { o.AdvertiseAddress = "wrong.test:1" })(two)
	two.start()
	expect.EventuallyTrue(t, "the new node is listed", func() bool { return len(one.Nodes()) == 2 })
	two.stop()
	two.edit = nil
	two.start()
	expect.Eventually(t, "the new node is ready", two.Ready)
	expect.Equal(t, "it votes", two.statusOf(two).Voter, true)
}

// A node can send an HTTP request to another node by its UUID.
func TestRequestsBetweenNodes(t *testing.T) {
	_, nodes, _ := startCluster(t, 2, func(n *node) {
		withOptions(func(o *cluster.Options) {
			o.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, n.name, r.URL.Path) })
		})(n)
	})
	for to, want := range map[string]string{nodes[1].uuid(): "n2/write", nodes[0].uuid(): "", "nobody": ""} {
		client := http.Client{Transport: nodes[0].RoundTripper(to)}
		var got []byte
		response, err := client.Get("http://whoever/write")
		if err == nil {
			got, err = io.ReadAll(response.Body)
			response.Body.Close()
		}
		if string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%s answered %q, want %q; error %v", to, got, want, err)
		}
	}
}
