package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// stallingLog is a log that can report a hanging disk. It counts how often it has done so.
type stallingLog struct {
	*memoryLog
	hangs   atomic.Bool
	reports atomic.Int64
}

func (l *stallingLog) Stalled() time.Duration {
	if !l.hangs.Load() {
		return 0
	}
	l.reports.Add(1)
	return time.Second
}

// stuckNode is a former leader with a task that ignores the end of its leadership until release is called.
type stuckNode struct {
	*node
	release context.CancelFunc
	disk    *stallingLog
	logFile string
	failed  atomic.Bool
	// failsTransfers makes the node's transfers fail slowly, and its task end during the first of them.
	failsTransfers atomic.Bool
}

type stuckTransport struct {
	fullTransport
	node *stuckNode
}

func (s stuckTransport) TimeoutNow(
	id raft.ServerID, address raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	if !s.node.failsTransfers.Load() {
		return s.fullTransport.TimeoutNow(id, address, request, response)
	}
	s.node.release()
	time.Sleep(100 * time.Millisecond)
	return errors.New("the transfer fails")
}

// startWithStuckNode starts three nodes. The disk of the stuck node hangs at first, so that its deadlines do not pass.
func startWithStuckNode(t *testing.T) (*rig, []*node, *stuckNode) {
	t.Helper()
	r := newRig(t)
	nodes := r.nodes(3)
	released, release := context.WithCancel(t.Context())
	n := &stuckNode{node: nodes[0], release: release, logFile: filepath.Join(t.TempDir(), "log")}
	n.disk = &stallingLog{memoryLog: n.log}
	n.disk.hangs.Store(true)
	output := expect.Value(os.Create(n.logFile))
	t.Cleanup(func() { output.Close() })
	withOptions(func(o *cluster.Options) {
		o.Log, o.Logger = n.disk, slog.New(slog.NewTextHandler(output, nil))
		o.WrapTransport(func(inner raft.Transport) raft.Transport { return stuckTransport{inner.(fullTransport), n} })
		o.Fatal = func(error) { n.failed.Store(true) }
	})(n.node)
	n.lead = func(ctx context.Context) {
		<-ctx.Done()
		<-released.Done()
	}
	startAll(nodes)
	r.waitForCluster(nodes...)
	if n.electionsWon() == 0 {
		r.makeLeader(n.node, nodes...)
	}
	r.makeLeader(nodes[1], nodes...)
	return r, nodes, n
}

// elect makes Raft elect the node, which cannot begin a leadership.
func (n *stuckNode) elect(nodes []*node) {
	n.rig.t.Helper()
	expect.EventuallyWithin(n.rig.t, patience, "the election of "+n.name, func() error {
		if leader := leaderOf(nodes...); leader != nil {
			ctx, cancel := context.WithTimeout(n.rig.t.Context(), n.rig.slow*200*time.Millisecond)
			defer cancel()
			_ = leader.TransferLeadership(ctx, n.name) // it fails, because the node never confirms that it leads
		}
		return expect.ErrorUnless(n.statusOf(n.node).Leader, "it is not elected")
	})
}

func TestNodeWithStuckTaskHandsOverAndExits(t *testing.T) {
	r, nodes, stuck := startWithStuckNode(t)
	stuck.elect(nodes)
	stuck.disk.hangs.Store(false)
	r.proposeBatches("after the election", 3, 10, nodes[1:]...)
	expect.Equal(t, "writes have waited for the exit", stuck.failed.Load(), false)

	expect.Error(t, stuck.gone(), nil, "a task of the leader is still running")
	expect.Equal(t, "Fatal was called", stuck.failed.Load(), true)
	logged := string(expect.Value(os.ReadFile(stuck.logFile)))
	expect.Equal(t, "the log names the task", strings.Contains(logged, "startWithStuckNode.func"), true)
}

func TestTaskMayWaitForHangingDisk(t *testing.T) {
	r, nodes, slow := startWithStuckNode(t)
	slow.elect(nodes)
	expect.EventuallyWithin(t, patience, "more ticks than a stuck task gets", func() error {
		return expect.ErrorUnless(slow.disk.reports.Load() > 100, "%d ticks", slow.disk.reports.Load())
	})
	slow.elect(nodes)
	slow.release()
	r.proposeBatches("after the wait", 3, 10, nodes...)
	expect.Equal(t, "Fatal was called", slow.failed.Load(), false)
}

func TestNodeLeadsIfItsTaskEndsDuringFailedTransfer(t *testing.T) {
	r, nodes, slow := startWithStuckNode(t)
	slow.elect(nodes)
	slow.failsTransfers.Store(true)
	slow.disk.hangs.Store(false)
	r.proposeBatches("after the transfer", 3, 10, nodes...)
}

// Raft's first choice for a successor is the same in every attempt, and may be a node that refuses.
func TestTransferPassesOverNodeThatRefuses(t *testing.T) {
	r := newRig(t)
	nodes := r.nodes(3)
	var full atomic.Pointer[node]
	for _, n := range nodes {
		withOptions(func(o *cluster.Options) {
			o.CheckCandidateRoom = func() error { return expect.ErrorUnless(full.Load() != n, "the disk is full") }
		})(n)
	}
	startAll(nodes)
	for _, refusing := range nodes[1:] {
		r.waitForCluster(nodes...)
		r.makeLeader(nodes[0], nodes...)
		full.Store(refusing)
		expect.NoError(t, nodes[0].TransferLeadership(patientContext(t), ""))
		expect.Equal(t, "the node that refuses leads", r.leader(nodes...) == refusing, false)
		full.Store(nil)
	}
}
