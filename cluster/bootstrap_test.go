package cluster_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

// Nodes start a new cluster only when all nodes of the join list answer and have the same list. Until then each node says why it waits, and
// can be stopped.
func TestNodesThatDisagreeStartNoCluster(t *testing.T) {
	for want, edit := range map[string]func(boxes []*box) []*box{
		"no answer from n3.test:6746": func(boxes []*box) []*box { return boxes[:2] },
		"make the lists the same":     func(boxes []*box) []*box { boxes[0].join = boxes[0].join[:2]; return boxes },
		"does not name this node":     func(boxes []*box) []*box { boxes[0].join = boxes[0].join[1:]; return boxes },
		`both call themselves "n2"`:   func(boxes []*box) []*box { boxes[0].name = "n2"; return boxes },
	} {
		t.Run(want, func(t *testing.T) {
			boxes := newRig(t).boxes(3)
			started := edit(boxes)
			startAll(started)
			expect.Eventually(t, "n1 says why it is not ready", func() error {
				why := boxes[0].node.Ready()
				return expect.ErrorUnless(why != nil && strings.Contains(why.Error(), want), "%v", why)
			})
			if b := leaderOf(started...); b != nil {
				t.Errorf("%s leads", b.name)
			}
			boxes[0].stop()
		})
	}
}

func TestListOfOnlyItselfIsAnError(t *testing.T) {
	expect.Error(t, newRig(t).box("n1", "n1.test:6746").start().gone(), nil, "names only this node itself")
}

// refuseRaft makes boxes refuse Raft's connections, until the result is set to false.
func refuseRaft(boxes ...*box) (deaf *atomic.Bool) {
	deaf = new(atomic.Bool)
	deaf.Store(true)
	for _, b := range boxes {
		withOptions(func(o *cluster.Options) {
			o.SetCheckGreeting(func(g transport.Greeting, own transport.Peer) string {
				if g.Stream == transport.StreamRaft && deaf.Load() {
					return "deaf"
				}
				return transport.CheckGreeting(g, own)
			})
		})(b)
	}
	return deaf
}

// A node has promised to join a new cluster, and loses its disk before it has any entry. The cluster starts, and the node joins it with its
// empty disk.
func TestNodeLostBeforeItsFirstEntry(t *testing.T) {
	rig := newRig(t)
	boxes := rig.boxes(3)
	lost := boxes[2]
	makeDir(t, lost.path, lost.name, func(id *cluster.Identity) { id.UUID = "ffffffff-0000-0000-0000-000000000000" }) // another one starts the cluster
	deaf := refuseRaft(lost)
	startAll(boxes)
	rig.leader(boxes[:2]...)
	if own := lost.dir.Identity(); own.HasEntries || own.Cluster == "" {
		t.Fatalf("identity of the deaf node: %+v", own)
	}
	acked := rig.proposeBatches("a", 20, 10, boxes[:2]...)
	lost.kill()
	lost.wipe()
	deaf.Store(false)
	lost.start()
	lost.waitForStateOf(rig.waitForCluster(boxes...))
	lost.mustHold(acked)
}

// CLU-3: the node that starts a new cluster loses its disk before any other node has an entry. The three nodes can start a cluster again,
// although the others have promised to join the first one. If the old disk returns, no node follows it.
func TestFirstNodeLostBeforeTheOthersHeldAnEntry(t *testing.T) {
	rig := newRig(t)
	boxes := rig.boxes(3)
	founder := boxes[0]
	makeDir(t, founder.path, founder.name, func(id *cluster.Identity) { id.UUID = "00000000-0000-0000-0000-000000000000" }) // the smallest: it starts the cluster
	deaf := refuseRaft(boxes[1:]...)
	startAll(boxes)
	expect.EventuallyTrue(t, "founding", func() bool { return founder.dir.Identity().HasEntries })
	founder.kill()
	ghost := rig.box("n1", founder.join...)
	ghost.path, ghost.log, ghost.address = founder.path, founder.log, "ghost.test:6746"
	founder.wipe()
	deaf.Store(false)
	founder.start()
	leader := rig.waitForCluster(boxes...)
	acked := rig.proposeBatches("a", 20, 10, boxes...)

	ghost.start()
	expect.Eventually(t, "the ghost asks for votes", func() error {
		refused := boxes[1].refusedForIdentity()
		return expect.ErrorUnless(refused >= 6, "%v connections refused", refused)
	})
	if ghost.node.IsLeader() || ghost.cluster() == leader.cluster() {
		t.Error("the old founder has followers")
	}
	rig.proposeBatches("b", 5, 5, boxes...)
	rig.leader(boxes...).mustHold(acked)
}

// CLU-1: a node with entries promises to join no other cluster.
func TestFirstEntryBindsTheNode(t *testing.T) {
	_, one := startOne(t)
	want := "409 Conflict: refused: node n1 belongs to cluster " + one.cluster() + " and holds entries"
	expect.Error(t, one.post("/cluster/v1/promise", `{"cluster":"other"}`), nil, want)
}

func TestStandaloneOnANewDiskNoticesItsOldCluster(t *testing.T) {
	rig, boxes, _ := startCluster(t, 3)
	lost := boxes[2]
	lost.kill()
	lost.wipe()
	lost.join = nil
	lost.start()
	expect.EventuallyTrue(t, "foreign dials noticed", func() bool { return lost.node.ForeignDialed() != nil })
	rig.leader(boxes[:2]...)
	alone := rig.box("n9").start()
	rig.waitForCluster(alone)
	if err := alone.node.ForeignDialed(); err != nil {
		t.Errorf("a node nobody looks for: %v", err)
	}
}

// A node may be told to stop before it has begun to run.
func TestStopAtOnce(t *testing.T) { newRig(t).box("n1").start().stop() }
