package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

func TestProposeTellsTheResponseAndTheIndex(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3)
	rig.underOneLeader(nodes, func(leader *node) error {
		response, index, err := leader.Propose([]byte("hello"), patience).Wait(patientContext(t))
		if err != nil || response != "applied hello" || index != leader.log.commands(t)["hello"] {
			return fmt.Errorf("%v, %d, %w", response, index, err)
		}
		follower := others(nodes, leader)[0]
		_, err = follower.propose("x")
		confirmed := follower.Leadership().Confirm(patientContext(t))
		certain := errors.Is(err, cluster.ErrNotLeader) && !errors.Is(err, cluster.ErrUncertain)
		return expect.ErrorUnless(certain && errors.Is(confirmed, cluster.ErrNotLeader), "on a follower: %v, %v", err, confirmed)
	})
}

// CLU-7: a leader that is cut off from its followers answers that the outcome of a proposal is unknown.
func TestLostLeadershipIsUncertain(t *testing.T) {
	causes := make(chan error, 16)
	rig, nodes, _ := startCluster(t, 3, func(n *node) {
		n.lead = func(ctx context.Context) { <-ctx.Done(); causes <- context.Cause(ctx) }
	})
	var leader *node
	expect.Eventually(t, "a proposal that a leader takes after it was cut off", func() error {
		leader = rig.waitForCluster(nodes...)
		for len(causes) > 0 {
			t.Logf("an earlier leadership ended: %v", <-causes)
		}
		rig.network.isolate(leader.address)
		_, _, err := leader.Propose([]byte("lost?"), patience).Wait(patientContext(t))
		if errors.Is(err, cluster.ErrNotLeader) { // it no longer led when it was cut off
			rig.network.reconnect(leader.address)
			return err
		}
		expect.Error(t, err, cluster.ErrUncertain, "")
		return nil
	})
	expect.Error(t, <-causes, cluster.ErrLeadershipLost, "")
	expect.Error(t, leader.Leadership().Lease(), cluster.ErrNotLeader, "")
	rig.proposeBatches("after", 5, 5, others(nodes, leader)...)
	rig.network.reconnect(leader.address)
	leader.waitForStateOf(rig.waitForCluster(nodes...))
}

// CLU-6: the function lead begins after every earlier entry is applied. Two leaderships of one node never overlap.
func TestLeadershipsDoNotOverlap(t *testing.T) {
	var leaderships atomic.Int64
	rig, nodes, _ := startCluster(t, 3, func(n *node) {
		var leading atomic.Int64
		n.lead = func(ctx context.Context) {
			leaderships.Add(1)
			if count := leading.Add(1); count > 1 {
				t.Errorf("%s leads %d times at once", n.name, count)
			}
			if term := n.Stats().Term; n.IsLeader() {
				applied := n.fsm.now().Applied
				for _, entry := range n.log.entries(t) {
					if entry.Type == raft.LogCommand && entry.Term < term && entry.Index > applied {
						t.Errorf("applied %d when the leadership began, entry %d is of an earlier one", applied, entry.Index)
					}
				}
			}
			<-ctx.Done()
			time.Sleep(20 * time.Millisecond) // work that takes a while to end
			leading.Add(-1)
		}
	})
	for i := range 4 {
		rig.proposeBatches("a", 20, 10, nodes...)
		rig.makeLeader(others(nodes, rig.leader(nodes...))[i%2], nodes...)
	}
	rig.waitForCluster(nodes...)
	if n := leaderships.Load(); n < 4 {
		t.Errorf("%d leaderships", n)
	}
}

// A leader that shuts down first transfers its leadership, so another node leads before the process ends. On an overloaded machine a
// transfer may fail, so one of several must succeed.
func TestShutdownTransfersLeadership(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3)
	var acked []string
	transferred := false
	for i := 0; i < 5 && !transferred; i++ {
		acked = append(acked, rig.proposeBatches(fmt.Sprint("a", i), 50, 20, nodes...)...)
		leader := rig.leader(nodes...)
		term := leader.Stats().Term
		leader.stop()
		rest := others(nodes, leader)
		for _, n := range rest {
			transferred = transferred || n.Stats().Term > term
		}
		acked = append(acked, rig.proposeBatches(fmt.Sprint("b", i), 5, 5, rest...)...)
		leader.start()
		leader.waitForStateOf(rig.waitForCluster(nodes...))
		leader.mustHold(acked)
	}
	if !transferred {
		t.Error("nobody stood for election while the leader stopped")
	}
}

func TestMetricsPassTheLinter(t *testing.T) {
	_, one := startOne(t)
	problems, err := testutil.GatherAndLint(one.metrics)
	if err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	const want = "# HELP highlander_raft_leader 1 while this node leads the cluster, else 0.\n# TYPE highlander_raft_leader gauge\nhighlander_raft_leader 1\n"
	expect.NoError(t, testutil.GatherAndCompare(one.metrics, strings.NewReader(want), "highlander_raft_leader"))
}

// CLU-8: Confirm succeeds on a leader, and writes nothing to the log. It fails on a leader that was deposed, even if this node leads again
// in a later term.
func TestConfirmFindsLostLeadership(t *testing.T) {
	rig, nodes, _ := startCluster(t, 3)
	leader, token := rig.underOneLeader(nodes, func(leader *node) error {
		before, _ := leader.log.LastIndex()
		leadership := leader.Leadership()
		err := errors.Join(leadership.Confirm(patientContext(t)), leadership.Lease())
		after, _ := leader.log.LastIndex()
		return errors.Join(err, expect.ErrorUnless(after == before, "the question cost %d entries", after-before))
	})
	rig.network.isolate(leader.address)
	expect.Error(t, token.Confirm(patientContext(t)), cluster.ErrNotLeader, "")
	rig.leader(others(nodes, leader)...)
	rig.network.reconnect(leader.address)
	rig.waitForCluster(nodes...)
	rig.makeLeader(leader, nodes...)
	expect.Error(t, token.Confirm(patientContext(t)), cluster.ErrNotLeader, "") // an earlier leadership
}

// CLU-8: Confirm fails for a node that does not know yet that it was deposed, since another node already leads in a later term.
func TestConfirmNoticesLaterTerm(t *testing.T) {
	rig, nodes, leader := startCluster(t, 3)
	term := leader.Stats().Term
	rig.makeLeader(others(nodes, leader)[0], nodes...)
	rig.makeLeader(leader, nodes...)
	expect.Error(t, leader.ConfirmStaleLeadership(t.Context(), term), cluster.ErrNotLeader, "voters confirm term")
}

// While a node is down, Confirm does not look for it each time. Each search costs the other nodes a handshake.
func TestConfirmDoesNotDialANodeThatIsDown(t *testing.T) {
	const calls = 100
	rig, nodes, leader := startCluster(t, 3)
	dead := others(nodes, leader)[0]
	dead.kill()
	rig.eventuallyLed("few handshakes", nodes, func(leader *node) (err error) {
		follower := others(nodes, leader, dead)[0]
		before := follower.refusedForIdentity()
		for range calls {
			err = errors.Join(err, leader.Leadership().Confirm(patientContext(t)))
		}
		handshakes := follower.refusedForIdentity() - before // heartbeats and polls cause some
		return errors.Join(err, expect.ErrorUnless(handshakes < calls*3/4, "%v handshakes for %d calls", handshakes, calls))
	})
}
