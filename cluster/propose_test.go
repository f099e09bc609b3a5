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
	rig, boxes, _ := startCluster(t, 3)
	rig.underOneLeader(boxes, func(leader *box) error {
		response, index, err := leader.node.Propose([]byte("hello"), patience).Wait(patientContext(t))
		if err != nil || response != "applied hello" || index != leader.log.commands(t)["hello"] {
			return fmt.Errorf("%v, %d, %w", response, index, err)
		}
		follower := others(boxes, leader)[0]
		_, err = follower.propose("x")
		confirmed := follower.node.Leadership().Confirm(patientContext(t))
		certain := errors.Is(err, cluster.ErrNotLeader) && !errors.Is(err, cluster.ErrUncertain)
		return expect.ErrorUnless(certain && errors.Is(confirmed, cluster.ErrNotLeader), "on a follower: %v, %v", err, confirmed)
	})
}

// CLU-7: a leader that is cut off from its followers answers that the outcome of a proposal is unknown.
func TestLostLeadershipIsUncertain(t *testing.T) {
	causes := make(chan error, 16)
	rig, boxes, _ := startCluster(t, 3, func(b *box) {
		b.lead = func(ctx context.Context) { <-ctx.Done(); causes <- context.Cause(ctx) }
	})
	var leader *box
	expect.Eventually(t, "a proposal that a leader takes after it was cut off", func() error {
		leader = rig.waitForCluster(boxes...)
		for len(causes) > 0 {
			t.Logf("an earlier leadership ended: %v", <-causes)
		}
		rig.network.isolate(leader.address)
		_, _, err := leader.node.Propose([]byte("lost?"), patience).Wait(patientContext(t))
		if errors.Is(err, cluster.ErrNotLeader) { // it no longer led when it was cut off
			rig.network.reconnect(leader.address)
			return err
		}
		expect.Error(t, err, cluster.ErrUncertain, "")
		return nil
	})
	expect.Error(t, <-causes, cluster.ErrLeadershipLost, "")
	expect.Error(t, leader.node.Leadership().Lease(), cluster.ErrNotLeader, "")
	rig.proposeBatches("after", 5, 5, others(boxes, leader)...)
	rig.network.reconnect(leader.address)
	leader.waitForStateOf(rig.waitForCluster(boxes...))
}

// CLU-6: the function lead begins after every earlier entry is applied. Two leaderships of one node never overlap.
func TestLeadershipsDoNotOverlap(t *testing.T) {
	var leaderships atomic.Int64
	rig, boxes, _ := startCluster(t, 3, func(b *box) {
		var leading atomic.Int64
		b.lead = func(ctx context.Context) {
			leaderships.Add(1)
			if n := leading.Add(1); n > 1 {
				t.Errorf("%s leads %d times at once", b.name, n)
			}
			if term := b.node.Stats().Term; b.node.IsLeader() {
				applied := b.fsm.now().Applied
				for _, entry := range b.log.entries(t) {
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
		rig.proposeBatches("a", 20, 10, boxes...)
		rig.makeLeader(others(boxes, rig.leader(boxes...))[i%2], boxes...)
	}
	rig.waitForCluster(boxes...)
	if n := leaderships.Load(); n < 4 {
		t.Errorf("%d leaderships", n)
	}
}

// A leader that shuts down first transfers its leadership, so another node leads before the process ends. On an overloaded machine a
// transfer may fail, so one of several must succeed.
func TestShutdownTransfersLeadership(t *testing.T) {
	rig, boxes, _ := startCluster(t, 3)
	var acked []string
	transferred := false
	for i := 0; i < 5 && !transferred; i++ {
		acked = append(acked, rig.proposeBatches(fmt.Sprint("a", i), 50, 20, boxes...)...)
		leader := rig.leader(boxes...)
		term := leader.node.Stats().Term
		leader.stop()
		rest := others(boxes, leader)
		for _, b := range rest {
			transferred = transferred || b.node.Stats().Term > term
		}
		acked = append(acked, rig.proposeBatches(fmt.Sprint("b", i), 5, 5, rest...)...)
		leader.start()
		leader.waitForStateOf(rig.waitForCluster(boxes...))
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
	rig, boxes, _ := startCluster(t, 3)
	leader, token := rig.underOneLeader(boxes, func(leader *box) error {
		before, _ := leader.log.LastIndex()
		leadership := leader.node.Leadership()
		err := errors.Join(leadership.Confirm(patientContext(t)), leadership.Lease())
		after, _ := leader.log.LastIndex()
		return errors.Join(err, expect.ErrorUnless(after == before, "the question cost %d entries", after-before))
	})
	rig.network.isolate(leader.address)
	expect.Error(t, token.Confirm(patientContext(t)), cluster.ErrNotLeader, "")
	rig.leader(others(boxes, leader)...)
	rig.network.reconnect(leader.address)
	rig.waitForCluster(boxes...)
	rig.makeLeader(leader, boxes...)
	expect.Error(t, token.Confirm(patientContext(t)), cluster.ErrNotLeader, "") // an earlier leadership
}

// CLU-8: Confirm fails for a node that does not know yet that it was deposed, since another node already leads in a later term.
func TestConfirmNoticesLaterTerm(t *testing.T) {
	rig, boxes, leader := startCluster(t, 3)
	term := leader.node.Stats().Term
	rig.makeLeader(others(boxes, leader)[0], boxes...)
	rig.makeLeader(leader, boxes...)
	expect.Error(t, leader.node.ConfirmStaleLeadership(t.Context(), term), cluster.ErrNotLeader, "know of no later term")
}
