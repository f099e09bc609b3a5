package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

// fullTransport has all methods that Raft looks for in a node's transport.
type fullTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// snapshotObserver is a Raft transport that checks the snapshots which a node sends.
type snapshotObserver struct {
	fullTransport
	onInstall func(*raft.InstallSnapshotRequest)
}

func (i *snapshotObserver) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	i.onInstall(request)
	return i.fullTransport.InstallSnapshot(id, to, request, response, data)
}

// compactEarly makes a node take a snapshot every 2 KiB, and keep only one old entry for followers.
func compactEarly(o *cluster.Options) {
	o.SnapshotBytes = 2 << 10
	o.SetTrailing(1)
}

// checkFloor checks STO-2 and STO-3 whenever a node sends a snapshot, and counts these snapshots.
func checkFloor(n *node) {
	withOptions(func(o *cluster.Options) {
		floor := n.fsm.floor
		compactEarly(o)
		o.WrapTransport(func(t raft.Transport) raft.Transport {
			return &snapshotObserver{fullTransport: t.(fullTransport), onInstall: func(r *raft.InstallSnapshotRequest) {
				n.sent.Add(1)
				if r.LastLogIndex >= floor() {
					n.rig.t.Errorf("%s sent a snapshot up to %d, its floor is %d", n.name, r.LastLogIndex, floor())
				}
			}}
		})
		n.log.onTrim = func(lowest, highest, last uint64) {
			if highest < last && highest >= floor() {
				n.rig.t.Errorf("%s deleted %d to %d, its floor is %d", n.name, lowest, highest, floor())
			}
		}
	})(n)
}

// buildBacklog writes batches until the leader has compacted its log, and then more batches that are not delivered. It returns the
// acknowledged ones.
func (r *rig) buildBacklog(nodes ...*node) (acked []string) {
	r.t.Helper()
	r.eventuallyLed("a base", nodes, func(leader *node) error {
		r.proposeBatches("drained", 50, 100, nodes...)
		_, err := leader.propose(fmt.Sprintf("cursor:%d", leader.fsm.now().Applied))
		s := leader.Stats()
		return errors.Join(err, expect.ErrorUnless(s.BaseIndex >= 20, "%+v", s))
	})
	for i := range 5 {
		acked = append(acked, r.proposeBatches(fmt.Sprintf("kept%d", i), 60, 100, nodes...)...)
	}
	r.eventuallyLed("compaction", nodes, func(leader *node) error {
		first, _ := leader.log.FirstIndex()
		return expect.ErrorUnless(first >= 20, "log begins at %d", first)
	})
	return acked
}

// startGrowing starts a cluster of one node with a backlog. The other nodes can join it later.
func startGrowing(t *testing.T, count int, edit func(*node)) (rig *rig, nodes []*node, acked []string) {
	rig = newRig(t)
	nodes = rig.nodes(count)
	for _, n := range nodes {
		edit(n)
	}
	nodes[0].join = nil
	rig.waitForCluster(nodes[0].start())
	return rig, nodes, rig.buildBacklog(nodes[0])
}

// STO-2, STO-3: a node that joins gets every entry of the backlog, although the leader has compacted its log. The new node can then send
// the backlog to the next one.
func TestJoinersGetTheWholeBacklog(t *testing.T) {
	rig, nodes, acked := startGrowing(t, 3, checkFloor)
	one, two, three := nodes[0], nodes[1], nodes[2]
	two.start()
	acked = append(acked, rig.proposeBatches("during", 50, 100, one, two)...)
	rig.waitForCluster(one, two)
	two.waitForStateOf(one)
	two.mustHold(acked)
	expect.Eventually(t, "a joiner that n2 brings up alone", func() error {
		rig.makeLeader(two, one, two)
		token, before := two.Leadership(), two.sent.Load()
		three.start()
		acked = append(acked, rig.proposeBatches("later", 50, 100, one, two)...)
		rig.waitForCluster(nodes...)
		three.waitForStateOf(two)
		three.mustHold(acked)
		if token == nil || token != two.Leadership() {
			three.kill()
			three.wipe()
			return errors.New("n2 did not lead throughout")
		}
		if sent := two.sent.Load() - before; sent == 0 || sent > 3 {
			t.Errorf("n2 sent %d snapshots", sent)
		}
		return nil
	})
	if one.sent.Load() == 0 {
		t.Error("n1 sent no snapshot")
	}
}

// Control: with the stock stores of the Raft library a node that joins misses entries. If it misses none, TestJoinersGetTheWholeBacklog
// proves nothing.
func TestControlStockStoresLoseTheBacklog(t *testing.T) {
	rig, nodes, acked := startGrowing(t, 2, withOptions(func(o *cluster.Options) {
		compactEarly(o)
		o.UseStockStores()
	}))
	nodes[1].start()
	rig.waitForCluster(nodes...)
	if nodes[1].missing(acked) == 0 {
		t.Error("nothing was lost")
	}
}

// After a restart a node applies only the entries after its newest snapshot, and not the whole log. The log is compacted when the retention
// floor rises, also if no new snapshot is taken.
func TestRestartAndCompaction(t *testing.T) {
	rig, one := startOne(t, checkFloor)
	acked := rig.proposeBatches("a", 300, 100, one)
	one.fsm.floorReads.Store(0) // the node reads the floor each time after it has checked whether a snapshot is due
	expect.EventuallyTrue(t, "no further snapshot is due", func() bool { return one.fsm.floorReads.Load() >= 2 })
	if s := one.Stats(); s.Snapshots == 0 || s.BaseIndex != 0 {
		t.Fatalf("want snapshots, but no base: %+v", s)
	}
	before := one.fsm
	one.stop()
	one.start()
	rig.waitForCluster(one)
	one.waitForStateOf(&node{fsm: before})
	if n := one.fsm.batches.Load(); n > 40 { // 2 KiB of entries, and what a snapshot overlaps
		t.Errorf("%d entries were applied again", n)
	}
	one.mustHold(acked)

	rig.proposeBatches("b", 5, 5, one) // newer than every snapshot, and too few for another one
	_, err := one.propose(fmt.Sprintf("cursor:%d", one.fsm.now().Applied))
	expect.NoError(t, err)
	expect.Eventually(t, "shrinking", func() error {
		first, _ := one.log.FirstIndex()
		s := one.Stats()
		return expect.ErrorUnless(first >= 2 && first == min(s.BaseIndex, s.LastIndex), "log begins at %d; %+v", first, s)
	})
	one.Compact() // a snapshot above the base
	expect.EventuallyTrue(t, "a snapshot on demand", func() bool { return one.Stats().Snapshots >= 2 })
}

// wipedVoter plays a scenario with three nodes. C is isolated while A and B acknowledge batches. B loses its disk and returns empty, A is
// isolated, and C asks B for its vote until asked returns nil. Then A returns. The result is the number of acknowledged batches that A or C
// lacks. The function examine checks greetings to B; impostor is B's old UUID.
func wipedVoter(
	t *testing.T, examine func(g transport.Greeting, own transport.Peer, impostor string) string, asked func(a, c *node) error,
) (lost int) {
	var impostor atomic.Value
	impostor.Store("")
	rig, nodes, _ := startCluster(t, 3, withOptions(func(o *cluster.Options) {
		o.SetCheckGreeting(func(g transport.Greeting, own transport.Peer) string {
			return examine(g, own, impostor.Load().(string))
		})
	}))
	a, b, c := nodes[0], nodes[1], nodes[2]
	rig.makeLeader(a, nodes...)
	rig.network.isolate(c.address)
	acked := rig.proposeBatches("a", 200, 20, a, b)
	impostor.Store(b.uuid())
	b.kill()
	b.wipe()
	rig.network.isolate(a.address)
	b.start()
	rig.network.reconnect(c.address)
	expect.Eventually(t, "C asks B for its vote", func() error { return asked(a, c) })
	rig.network.reconnect(a.address)
	rig.eventuallyLed("A and C hold the same log", nodes, func(leader *node) error {
		for _, x := range []*node{a, c} {
			if got, want := x.log.end(), leader.log.end(); got != want || x.Ready() != nil {
				return fmt.Errorf("%s ends at %v, the leader at %v; %v", x.name, got, want, x.Ready())
			}
		}
		return nil
	})
	return max(a.missing(acked), c.missing(acked))
}

// CLU-2, TRA-1: a node that has lost its disk gives no vote to a node that lacks acknowledged batches. No batch is lost.
func TestWipedVoterElectsNobody(t *testing.T) {
	var refused atomic.Int64
	count := func(g transport.Greeting, own transport.Peer, _ string) string {
		reason := transport.CheckGreeting(g, own)
		if g.Stream == transport.StreamRaft && reason != "" {
			refused.Add(1)
		}
		return reason
	}
	lost := wipedVoter(t, count, func(_, c *node) error {
		if c.IsLeader() {
			t.Error("C was elected")
		}
		if n := refused.Load(); n < 30 {
			return fmt.Errorf("%d connections refused", n)
		}
		return nil
	})
	if lost > 0 {
		t.Errorf("%d acknowledged entries lost", lost)
	}
}

// Control: if the node that has lost its disk answers to its old identity, acknowledged batches are lost.
func TestControlWipedVoterWithoutHandshake(t *testing.T) {
	mistaken := func(g transport.Greeting, own transport.Peer, impostor string) string {
		if g.Stream == transport.StreamRaft && g.Target == impostor && own.Name == "n2" && own.UUID != impostor {
			return ""
		}
		return transport.CheckGreeting(g, own)
	}
	lost := wipedVoter(t, mistaken, func(a, c *node) error {
		if _, err := c.propose("usurper"); err != nil {
			return err
		}
		// The log with the later term wins when A returns. On a busy machine A and B hold elections of which C has not heard, and B
		// has forgotten them. So C is elected again until it has passed A.
		own, other := c.log.end()[1], a.log.end()[1]
		if own > other {
			return nil
		}
		c.rig.network.isolate(c.address)
		expect.EventuallyTrue(t, "C steps down", func() bool { return !c.IsLeader() })
		c.rig.network.reconnect(c.address)
		return fmt.Errorf("C's log ends in term %d, and A's in term %d", own, other)
	})
	if lost == 0 {
		t.Error("nothing was lost")
	}
}

// CLU-1: a node marks its data directory before it sends its first acknowledgement, and at no other time.
func TestFirstAcknowledgementMarksTheDirectory(t *testing.T) {
	rig := newRig(t)
	port := expect.Value(transport.Listen(t.Context(), transport.Options{
		DialOptions: rig.peerOptions(), BindAddress: "127.0.0.1:0", Handler: http.NotFoundHandler(), Logger: rig.logger,
	}))
	defer port.Close()
	leader := raft.NewNetworkTransport(port.NewStreamLayer("peer", "c"), 1, patience, io.Discard)
	defer leader.Close()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax} // without the sender's address, no request counts as a heartbeat
	type rpc func(to raft.ServerAddress) (success bool, err error)
	vote := func(to raft.ServerAddress) (bool, error) {
		var response raft.RequestVoteResponse
		err := leader.RequestVote("", to, &raft.RequestVoteRequest{RPCHeader: header, Term: 1}, &response)
		return response.Granted, err
	}
	appendAfter := func(index uint64, entries ...*raft.Log) rpc {
		return func(to raft.ServerAddress) (bool, error) {
			request := raft.AppendEntriesRequest{RPCHeader: header, Term: 1, PrevLogEntry: index, Entries: entries}
			var response raft.AppendEntriesResponse
			err := leader.AppendEntries("", to, &request, &response)
			return response.Success, err
		}
	}
	install := func(to raft.ServerAddress) (bool, error) {
		request := raft.InstallSnapshotRequest{
			RPCHeader: header, SnapshotVersion: 1, Term: 1, LastLogIndex: 5, LastLogTerm: 1, Size: 2,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		var response raft.InstallSnapshotResponse
		err := leader.InstallSnapshot("", to, &request, &response, strings.NewReader("{}"))
		return response.Success, err
	}
	for name, test := range map[string]struct {
		send            rpc
		success, marked bool
	}{
		"vote":       {vote, true, false},
		"no-entries": {appendAfter(0), true, false},
		"gap":        {appendAfter(4, &raft.Log{Index: 5, Term: 1}), false, false},
		"entries":    {appendAfter(0, &raft.Log{Index: 1, Term: 1}), true, true},
		"snapshot":   {install, true, true},
	} {
		follower := rig.node(name)
		makeDir(t, follower.path, name, func(id *cluster.Identity) { id.Cluster = "c" })
		follower.start()
		var success bool
		expect.Eventually(t, name+": an answer", func() (err error) {
			success, err = test.send(transport.Peer{UUID: follower.uuid(), Cluster: "c", Address: follower.address}.RaftAddress())
			return err
		})
		expect.Equal(t, name+": success", success, test.success)
		expect.Equal(t, name+": marked", follower.dir.Identity().HasEntries, test.marked)
	}
}

// A leader that was cut off has many entries that were never committed. It returns, and gets a snapshot that ends before its own log does.
// It catches up all the same.
func TestSnapshotReplacesLongerLog(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3, checkFloor)
	const uncommitted = 2000
	old := rig.eventuallyLed("uncommitted entries", nodes, func(leader *node) error {
		rig.network.isolate(leader.address)
		var last cluster.Future
		for range uncommitted {
			last = leader.Propose([]byte("uncommitted"), patience)
		}
		_, _, _ = last.Wait(t.Context()) // it fails when the leader steps down
		s := leader.Stats()
		err := expect.ErrorUnless(s.LastIndex >= s.CommitIndex+uncommitted, "the leader stepped down too early: %+v", s)
		if err != nil {
			rig.network.reconnect(leader.address)
		}
		return err
	})
	acked := rig.buildBacklog(others(nodes, old)...)
	rig.network.reconnect(old.address)
	old.waitForStateOf(rig.leader(others(nodes, old)...))
	old.mustHold(acked)
}

// proposeSteadily proposes one entry after another to the leader, until stop is called.
func proposeSteadily(nodes ...*node) (stop func()) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	var tasks sync.WaitGroup
	for _, n := range nodes {
		tasks.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
				_, _, _ = n.Propose([]byte("x"), time.Second).Wait(ctx) // followers refuse it
			}
		})
	}
	return func() { cancel(); tasks.Wait() }
}

// A follower has no room for a moment, while more entries are on their way. Replication goes on.
func TestReplicationGoesOnAfterRefusal(t *testing.T) {
	var full atomic.Pointer[node]
	rig, nodes, _ := startCluster(t, 3, func(n *node) {
		withOptions(func(o *cluster.Options) {
			o.CheckFollowerRoom = func([]*raft.Log) error {
				if !full.CompareAndSwap(n, nil) {
					return nil
				}
				time.Sleep(20 * time.Millisecond) // a slow answer
				return errors.New("no room")
			}
		})(n)
	})
	defer proposeSteadily(nodes...)()
	for range 5 {
		leader := rig.leader(nodes...)
		follower, goal := others(nodes, leader)[0], leader.Stats().LastIndex+50
		full.Store(follower)
		expect.EventuallyTrue(t, "new entries on the follower", func() bool { return follower.Stats().LastIndex >= goal })
	}
}

// CLU-4: a new node whose disk is slower is always a few entries behind. It gets its vote all the same.
func TestSlowerNodeGetsItsVote(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3, withOptions(func(o *cluster.Options) { o.SetPollInterval(time.Second) })) // as in production
	slower := others(nodes, leader)[0]
	defer proposeSteadily(others(nodes, slower)...)()
	slower.kill()
	slower.wipe()
	withOptions(func(o *cluster.Options) {
		o.CheckFollowerRoom = func([]*raft.Log) error { time.Sleep(40 * time.Millisecond); return nil }
	})(slower)
	slower.start()
	expect.EventuallyTrue(t, "its vote", func() bool { return rig.leader(nodes...).statusOf(slower).Voter })
}

// slowConn sends 32 Mbit/s.
type slowConn struct{ net.Conn }

func (c slowConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / 4e6)
	return c.Conn.Write(p)
}

// A follower behind a slow link catches up, although one RPC with large entries takes longer than Raft's timeout.
func TestFollowerCatchesUpOverSlowLink(t *testing.T) {
	var slowAddress atomic.Value
	alone := struct{ testing.TB }{t} // not parallel: on a busy machine its large entries would starve the other tests
	rig, nodes, leader := startCluster(alone, 3, func(n *node) {
		withOptions(func(o *cluster.Options) {
			o.SetDial(func(ctx context.Context, to string) (net.Conn, error) {
				conn, err := n.rig.network.dialer(n.address)(ctx, to)
				if err == nil && slowAddress.Load() == to {
					conn = slowConn{conn}
				}
				return conn, err
			})
		})(n)
	})
	follower := others(nodes, leader)[0]
	follower.kill()
	slowAddress.Store(follower.address)
	rig.proposeBatches("large", 64, 250<<10, nodes...)
	follower.start().waitForStateOf(leader)
}
