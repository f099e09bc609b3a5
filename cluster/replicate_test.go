package cluster

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

// inspector is a Raft transport that checks the snapshots which a node sends.
type inspector struct {
	*raftTransport
	onInstall func(*raft.InstallSnapshotRequest)
}

func (i *inspector) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	i.onInstall(request)
	return i.raftTransport.InstallSnapshot(id, to, request, response, data)
}

// audit checks STO-2 and STO-3 whenever a box sends a snapshot, and counts these snapshots.
func audit(b *box) {
	withOptions(func(o *Options) {
		floor := b.fsm.floor
		o.SnapshotBytes, o.seams.trailing = 2<<10, 1
		o.seams.wrapTransport = func(t raft.Transport) raft.Transport {
			return &inspector{raftTransport: t.(*raftTransport), onInstall: func(r *raft.InstallSnapshotRequest) {
				b.sent.Add(1)
				if r.LastLogIndex >= floor() {
					b.rig.t.Errorf("%s sent a snapshot up to %d, its floor is %d", b.name, r.LastLogIndex, floor())
				}
			}}
		}
		b.log.onTrim = func(lowest, highest, last uint64) {
			if highest < last && highest >= floor() {
				b.rig.t.Errorf("%s deleted %d to %d, its floor is %d", b.name, lowest, highest, floor())
			}
		}
	})(b)
}

// buildBacklog writes batches until the leader has compacted its log, and then more batches that are not delivered. It returns the
// acknowledged ones.
func (r *rig) buildBacklog(boxes ...*box) (acked []string) {
	r.t.Helper()
	r.eventuallyLed("a base", boxes, func(leader *box) error {
		r.proposeBatches("drained", 50, 100, boxes...)
		_, err := leader.propose(fmt.Sprintf("cursor:%d", leader.fsm.now().Applied))
		s := leader.node.Stats()
		return errors.Join(err, expect.ErrorUnless(s.BaseIndex >= 20, "%+v", s))
	})
	for i := range 5 {
		acked = append(acked, r.proposeBatches(fmt.Sprintf("kept%d", i), 60, 100, boxes...)...)
	}
	r.eventuallyLed("compaction", boxes, func(leader *box) error {
		first, _ := leader.log.FirstIndex()
		return expect.ErrorUnless(first >= 20, "log begins at %d", first)
	})
	return acked
}

// startGrowing starts a cluster of one node with a backlog. The other boxes can join it later.
func startGrowing(t *testing.T, count int, edit func(*box)) (rig *rig, boxes []*box, acked []string) {
	rig = newRig(t)
	boxes = rig.boxes(count)
	for _, b := range boxes {
		edit(b)
	}
	boxes[0].join = nil
	rig.waitForCluster(boxes[0].start())
	return rig, boxes, rig.buildBacklog(boxes[0])
}

// STO-2, STO-3: a node that joins gets every entry of the backlog, although the leader has compacted its log. The new node can then send
// the backlog to the next one.
func TestJoinersGetTheWholeBacklog(t *testing.T) {
	rig, boxes, acked := startGrowing(t, 3, audit)
	one, two, three := boxes[0], boxes[1], boxes[2]
	two.start()
	acked = append(acked, rig.proposeBatches("during", 50, 100, one, two)...)
	rig.waitForCluster(one, two)
	two.waitForStateOf(one)
	two.mustHold(acked)
	expect.Eventually(t, "a joiner that n2 brings up alone", func() error {
		rig.makeLeader(two, one, two)
		token, before := two.node.Leadership(), two.sent.Load()
		three.start()
		acked = append(acked, rig.proposeBatches("later", 50, 100, one, two)...)
		rig.waitForCluster(boxes...)
		three.waitForStateOf(two)
		three.mustHold(acked)
		if token == nil || token != two.node.Leadership() {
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
	rig, boxes, acked := startGrowing(t, 2, withOptions(func(o *Options) {
		o.SnapshotBytes, o.seams.trailing, o.seams.stockStores = 2<<10, 1, true
	}))
	boxes[1].start()
	rig.waitForCluster(boxes...)
	if boxes[1].missing(acked) == 0 {
		t.Error("nothing was lost")
	}
}

// After a restart a node applies only the entries after its newest snapshot, and not the whole log. The log is compacted when the retention
// floor rises, also if no new snapshot is taken.
func TestRestartAndCompaction(t *testing.T) {
	rig, one := startOne(t, audit)
	acked := rig.proposeBatches("a", 300, 100, one)
	expect.Eventually(t, "snapshots", func() error {
		s, unsaved := one.node.Stats(), one.node.current.Load().fsm.unsaved.Load()
		return expect.ErrorUnless(s.Snapshots > 0 && s.BaseIndex == 0 && unsaved < 2<<10, "%+v, %d bytes applied since", s, unsaved)
	})
	before := one.fsm
	one.stop()
	one.start()
	rig.waitForCluster(one)
	one.waitForStateOf(&box{fsm: before})
	if n := one.fsm.batches.Load(); n > 40 { // 2 KiB of entries, and what a snapshot overlaps
		t.Errorf("%d entries were applied again", n)
	}
	one.mustHold(acked)

	rig.proposeBatches("b", 5, 5, one) // newer than every snapshot, and too few for another one
	_, err := one.propose(fmt.Sprintf("cursor:%d", one.fsm.now().Applied))
	expect.NoError(t, err)
	expect.Eventually(t, "shrinking", func() error {
		first, _ := one.log.FirstIndex()
		s := one.node.Stats()
		return expect.ErrorUnless(first >= 2 && first == min(s.BaseIndex, s.LastIndex), "log begins at %d; %+v", first, s)
	})
	one.node.Compact() // a snapshot above the base
	expect.EventuallyTrue(t, "a snapshot on demand", func() bool { return one.node.Stats().Snapshots >= 2 })
}

// wipedVoter plays a scenario with three nodes. C is isolated while A and B acknowledge batches. B loses its disk and returns empty, A is
// isolated, and C asks B for its vote until asked returns nil. Then A returns. The result is the number of acknowledged batches that A or C
// lacks. The function examine checks greetings to B; impostor is B's old UUID.
func wipedVoter(t *testing.T, examine func(g transport.Greeting, own transport.Peer, impostor string) string, asked func(c *box) error) (lost int) {
	var impostor atomic.Value
	impostor.Store("")
	rig, boxes, _ := startCluster(t, 3, withOptions(func(o *Options) {
		o.seams.checkGreeting = func(g transport.Greeting, own transport.Peer) string {
			return examine(g, own, impostor.Load().(string))
		}
	}))
	a, b, c := boxes[0], boxes[1], boxes[2]
	rig.makeLeader(a, boxes...)
	rig.network.isolate(c.address)
	acked := rig.proposeBatches("a", 200, 20, a, b)
	impostor.Store(b.uuid())
	b.kill()
	b.wipe()
	rig.network.isolate(a.address)
	b.start()
	rig.network.reconnect(c.address)
	expect.Eventually(t, "C asks B for its vote", func() error { return asked(c) })
	rig.network.reconnect(a.address)
	rig.eventuallyLed("A and C hold the same log", boxes, func(leader *box) error {
		for _, x := range []*box{a, c} {
			if got, want := x.log.end(), leader.log.end(); got != want || x.node.Ready() != nil {
				return fmt.Errorf("%s ends at %v, the leader at %v; %v", x.name, got, want, x.node.Ready())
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
	lost := wipedVoter(t, count, func(c *box) error {
		if c.node.IsLeader() {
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
	lost := wipedVoter(t, mistaken, func(c *box) error {
		_, err := c.propose("usurper")
		return err
	})
	if lost == 0 {
		t.Error("nothing was lost")
	}
}

// CLU-1: a node marks its data directory before it sends its first acknowledgement, and at no other time.
func TestFirstAcknowledgementMarksTheDirectory(t *testing.T) {
	marked := 0
	f := &rpcFilter{
		in: make(chan raft.RPC), out: make(chan raft.RPC), ended: make(chan struct{}), checkRoom: hasRoom,
		checkSnapshot: func(uint64, uint64) error { return nil }, markHasEntries: func() error { marked++; return nil },
	}
	entries := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}}
	for _, test := range []struct {
		request, answer any
		want            int
	}{
		{&raft.RequestVoteRequest{}, &raft.RequestVoteResponse{Granted: true}, 0},
		{&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{Success: true}, 0},
		{entries, &raft.AppendEntriesResponse{}, 0},
		{entries, &raft.AppendEntriesResponse{Success: true}, 1},
		{&raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{Success: true}, 2},
	} {
		answers := make(chan raft.RPCResponse, 1)
		go func() { rpc := <-f.out; rpc.Respond(test.answer, nil) }()
		f.passRPC(raft.RPC{Command: test.request, RespChan: answers})
		if answer := <-answers; answer.Response != test.answer || marked != test.want {
			t.Errorf("%T with %+v: marked %d times, want %d", test.request, test.answer, marked, test.want)
		}
	}
}
