package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/test/expect"
)

var errFull = errors.New("the disk is full")

const (
	quotaReserve = 2000 // left for changes of nodes
	quotaFrame   = 48
	plenty       = 1 << 40
)

// quota is the space that is left for a node's log.
type quota struct {
	mu      sync.Mutex
	left    int
	refused atomic.Int64 // how often the node did not ask for votes, since its log had no room
}

// startWithQuotas starts a cluster of three nodes with limited space for their logs.
func startWithQuotas(t *testing.T) (rig *rig, nodes []*node, quotas map[*node]*quota) {
	quotas = make(map[*node]*quota)
	rig, nodes, _ = startCluster(t, 3, func(n *node) {
		k := &quota{left: plenty}
		quotas[n] = k
		withOptions(func(o *cluster.Options) {
			o.CheckFollowerRoom = func(entries []*raft.Log) error { return k.take(entries, 0) }
			o.CheckLeaderRoom = func(entries []*raft.Log) error {
				if entries[0].Type == raft.LogConfiguration {
					return k.take(entries, 0)
				}
				return k.take(entries, quotaReserve)
			}
			o.CheckCandidateRoom = func() error {
				err := k.take(nil, quotaReserve+2*quotaFrame)
				if err != nil {
					k.refused.Add(1)
				}
				return err
			}
		})(n)
	})
	return rig, nodes, quotas
}

// take uses up space for entries, if the given number of bytes stays free.
func (k *quota) take(entries []*raft.Log, leave int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	left := k.left
	for _, l := range entries {
		left -= quotaFrame + len(l.Data)
	}
	if left < leave {
		return errFull
	}
	k.left = left
	return nil
}

func (k *quota) set(left int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.left = left
}

// While no node has room in its log, no node asks for votes, and the term stays the same. The first node with room is elected. When a
// second node has room, the cluster takes entries again.
func TestNoCandidateWithoutRoom(t *testing.T) {
	rig, nodes, quotas := startWithQuotas(t)
	leader := rig.waitForCluster(nodes...)
	acked := rig.proposeBatches("before", 5, 10, nodes...)
	for _, n := range nodes { // a node that lacks the last entry could not win
		n.waitForStateOf(leader)
	}
	for _, k := range quotas {
		k.set(10)
	}
	const unwritten = "must not be in any log"
	_, err := leader.propose(unwritten)
	expect.Error(t, err, cluster.ErrNotLeader, "")
	termsAfter := func(refusals int64) (terms [3]uint64) {
		for i, n := range nodes {
			expect.Eventually(t, "candidacies without room", func() error {
				refused := quotas[n].refused.Load()
				return expect.ErrorUnless(refused >= refusals, "%d of %s", refused, n.name)
			})
			terms[i] = n.Stats().Term
		}
		return terms
	}
	termsAfter(2)
	before := termsAfter(2)
	if after := termsAfter(8); after != before {
		t.Errorf("the terms went from %v to %v", before, after)
	}
	if leaderOf(nodes...) != nil {
		t.Error("somebody leads")
	}
	quotas[nodes[0]].set(plenty)
	expect.EventuallyTrue(t, "the node with room is elected", func() bool { return nodes[0].statusOf(nodes[0]).Leader })
	quotas[nodes[1]].set(plenty)
	acked = append(acked, rig.proposeBatches("after", 20, 100, nodes...)...)
	quotas[nodes[2]].set(plenty)
	for _, n := range nodes {
		n.waitForStateOf(rig.leader(nodes...))
		n.mustHold(acked)
		if n.missing([]string{unwritten}) == 0 {
			t.Errorf("%s holds what was refused", n.name)
		}
	}
}

// A change of nodes begins only if the leader has room for its entry, and no other entry uses this room. Otherwise Raft would count votes
// by a change that it could not store.
func TestNodesChangeOnlyWithRoom(t *testing.T) {
	rig, nodes, quotas := startWithQuotas(t)
	var leader *node
	remove := func(room int, wantNodes int) error {
		quotas[leader].set(room)
		// Remove would try again and again. A forwarded request is tried once.
		request := fmt.Sprintf(`{"op":"remove","node":%q,"force":true,"forwarded":true}`, others(nodes, leader)[0].name)
		err := leader.post("/cluster/v1/change", request)
		if n := len(leader.Nodes()); n != wantNodes {
			t.Errorf("%d nodes are left, want %d", n, wantNodes)
		}
		return err
	}
	expect.Eventually(t, "a leader that refuses to change the nodes", func() error {
		leader = rig.waitForCluster(nodes...)
		err := remove(quotaReserve+quotaFrame, 3) // it leads on, as long as there is nothing to write
		if err != nil && strings.Contains(err.Error(), raftstore.ErrNoRoom.Error()) {
			return nil
		}
		expect.Error(t, err, nil, "not the leader for this change")
		quotas[leader].set(plenty)
		return err
	})
	expect.NoError(t, remove(quotaReserve+3*quotaFrame, 2))
}
