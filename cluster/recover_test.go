package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/test/expect"
)

func (n *node) recover(edit ...func(*cluster.RecoverOptions)) error {
	n.rig.t.Helper()
	dir, err := cluster.OpenDir(n.path, cluster.DirOptions{Name: n.name})
	expect.NoError(n.rig.t, err)
	defer dir.Close()
	opts := cluster.RecoverOptions{AdvertiseAddress: n.address, Logger: n.rig.logger}
	opts.SetDial(n.rig.network.dialer(n.address))
	for _, edit := range edit {
		edit(&opts)
	}
	return cluster.Recover(patientContext(n.rig.t), dir, n.log, opts)
}

func force(o *cluster.RecoverOptions) { o.Force = true }

// Recover refuses while other nodes answer. With Force it goes on if they have no leader; system.TestRecoverAfterMajorityIsLost tests nodes
// that have one.
func TestRecoverAsksTheOtherNodes(t *testing.T) {
	rig, nodes, first := startCluster(t, 3)
	acked := rig.proposeBatches("a", 20, 20, nodes...)
	second, alone := others(nodes, first)[0], others(nodes, first)[1]
	first.kill()
	second.kill()
	expect.Eventually(t, "the last node to know no leader", func() error {
		leader, known := alone.Leader()
		return expect.ErrorUnless(!known, "it knows %s", leader.Name)
	})
	expect.Error(t, first.recover(), nil, "other nodes respond ("+alone.name+") but have no leader: start this node")
	expect.NoError(t, first.recover(force))
	first.start()
	rig.waitForCluster(first)
	first.mustHold(acked)
}

// Even with Force, Recover refuses a node that lacks entries of another node. They would be lost.
func TestRecoverRefusesAnOlderLog(t *testing.T) {
	rig, nodes, behind := startCluster(t, 3)
	behind.kill()
	rest := others(nodes, behind)
	rig.proposeBatches("a", 20, 20, rest...)
	rest[0].kill()
	expect.Eventually(t, "the refusal", func() error {
		err := behind.recover(force)
		return expect.ErrorUnless(strings.Contains(fmt.Sprint(err), rest[1].name+" has a newer log"), "error %w", err)
	})
}

// A port that closes the connection may expect TLS. Then Recover needs the node's TLS files, also with Force. A port that never answers
// does not count as a node.
func TestRecoverBesideUnclearAnswers(t *testing.T) {
	rig, nodes, left := startCluster(t, 2)
	lost := others(nodes, left)[0]
	left.kill()
	lost.kill()
	var hangs atomic.Bool
	rig.network.place(lost.address, serveStrangers(t, func(conn net.Conn) {
		if hangs.Load() {
			t.Cleanup(func() { conn.Close() })
		} else {
			conn.Close()
		}
	}))
	join := func(o *cluster.RecoverOptions) { o.Join = []string{lost.address} }
	insecure := func(o *cluster.RecoverOptions) { o.Insecure = true }
	expect.Error(t, left.recover(join), nil, "perhaps it speaks TLS, but cluster.tls is not set on this node; give this command the configuration file or the flags")
	expect.Error(t, left.recover(force), nil, "give this command the configuration file or the flags that the stopped node runs with")
	expect.Error(t, left.recover(insecure), nil, "add --force if that is not a node of the cluster")
	hangs.Store(true)
	expect.NoError(t, left.recover())
	hangs.Store(false)
	expect.NoError(t, left.recover(join, insecure, force))
}

// A cluster has lost its majority. After Recover the last node has all its entries, and new nodes get all of them, also those before a
// snapshot. The old nodes are refused.
func TestRecoverKeepsEveryEntry(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3, withOptions(compactEarly))
	acked := rig.buildBacklog(nodes...)
	left := rig.leader(nodes...) // has everything
	old, gone := left.cluster(), others(nodes, left)
	for _, n := range nodes {
		n.kill()
	}
	expect.NoError(t, left.recover())
	left.start()
	rig.waitForCluster(left)
	left.mustHold(acked)
	if left.cluster() == old {
		t.Error("the cluster kept its UUID")
	}
	acked = append(acked, rig.proposeBatches("after", 20, 20, left)...)

	gone[0].start() // with its old disk
	expect.Eventually(t, "the old node is refused, and knows why", func() error {
		refuses := func(n cluster.NodeStatus) bool { return strings.Contains(n.Refusal, "belongs to cluster") }
		told := slices.ContainsFunc(gone[0].Nodes(), refuses)
		return expect.ErrorUnless(told && left.refusedForIdentity() > 0, "not yet")
	})
	if len(left.Nodes()) != 1 || !left.IsLeader() {
		t.Errorf("nodes: %v", left.Nodes())
	}
	if err := left.ForeignDialed(); err != nil {
		t.Errorf("a recovered node with a join list: %v", err)
	}
	gone[1].start() // the two old nodes elect a leader of their own
	rig.eventuallyLed("both leaders notice the split", gone, func(old *node) error {
		here, there := left.Leadership().SplitNodes(), old.Leadership().SplitNodes()
		return expect.ErrorUnless(len(here) == 2 && slices.Equal(there, []string{left.name}), "%v and %v", here, there)
	})
	gone[1].kill()
	gone[0].kill()
	beside := func(o *cluster.RecoverOptions) { o.Join = []string{left.address} }
	expect.Error(t, gone[0].recover(beside), nil, "if that cluster was already recovered")
	for _, n := range gone {
		n.wipe()
		n.start()
	}
	leader := rig.waitForCluster(nodes...)
	for _, n := range nodes {
		n.waitForStateOf(leader)
		n.mustHold(acked)
	}
}

func TestNothingToRecover(t *testing.T) {
	expect.Error(t, newRig(t).node("n1").recover(), nil, "nothing to recover")
}

// CLU-1: a node with entries does not start if its term and vote are missing, damaged, older than its log, or of another cluster, as after
// an interrupted Recover. Otherwise it could vote twice in one term. Recover needs neither of them, and can run again.
func TestRecoverWithoutTermAndVote(t *testing.T) {
	rig, one := startOne(t)
	file := filepath.Join(one.path, raftstore.TermFile)
	acked := rig.proposeBatches("a", 20, 20, one)
	for want, spoil := range map[string]func() error{
		"is missing":                       func() error { return os.Remove(file) },
		cluster.ErrDamaged.Error():         func() error { return os.WriteFile(file, make([]byte, 64<<10), 0o600) },
		"but the log has an entry of term": func() error { return raftstore.ReplaceTerm(one.path, one.cluster(), 1) },
		"run it again": func() error {
			makeDir(t, one.path, one.name, func(id *cluster.Identity) { id.Cluster = "half-way" })
			return nil
		},
	} {
		one.stop()
		expect.NoError(t, spoil())
		expect.Error(t, one.start().gone(), nil, want)
		expect.NoError(t, one.recover(), one.recover())
		one.start()
		rig.waitForCluster(one)
		one.mustHold(acked)
	}
}
