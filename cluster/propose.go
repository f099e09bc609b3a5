package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/raftstore"
)

// Errors that callers of this package check for.
var (
	// ErrNotLeader means that this node does not lead, or cannot take proposals now. The proposal is not committed, and never will be.
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrUncertain means that the proposal may be committed, now or later, or never.
	ErrUncertain = errors.New("outcome unknown")
	// ErrStopped means that this node is shutting down.
	ErrStopped = errors.New("this node is shutting down")
	// ErrUnknownNode means that a request names a node that is not in the cluster. The error's text lists the nodes of the cluster.
	ErrUnknownNode = errors.New("no such node")
	// ErrLeft means that this node has left its cluster for good. It can start again only with the option rejoin, as a new node.
	ErrLeft = errors.New("this node has left its cluster")
	// ErrDamaged means that a file in the data directory is lost, or its content has changed.
	ErrDamaged = raftstore.ErrDamaged
)

var (
	errNoRoom         = raftstore.ErrNoRoom
	errLeadershipLost = errors.New("leadership lost")
	errRemoved        = errors.New("this node was removed from its cluster")
	// errRefused means that another node has refused a request, and would refuse it again.
	errRefused = errors.New("refused")
)

// MayPassAtNextLeader reports whether an error may be due to a change of leader.
func MayPassAtNextLeader(err error) bool {
	return errors.Is(err, ErrNotLeader) || errors.Is(err, ErrUncertain) || errors.Is(err, errLeadershipLost) ||
		errors.Is(err, ErrStopped)
}

// Future is the outcome of a proposal, which may not be known yet. Wait may be called once.
type Future struct {
	inner raft.ApplyFuture
	err   error
}

// Propose gives an entry to Raft and returns without waiting for the outcome. If Raft's queue is full, it waits for a place, at most for
// timeout. The caller must not change the entry afterwards.
func (n *Node) Propose(entry []byte, timeout time.Duration) Future {
	n.proposing.RLock()
	defer n.proposing.RUnlock()
	i := n.current.Load()
	if i == nil || !n.IsLeader() || i.proposalsClosed.Load() || n.ctx.Err() != nil {
		return Future{err: ErrNotLeader}
	}
	return Future{inner: i.raft.Apply(entry, timeout)}
}

// Wait waits until the entry is committed and applied. It returns the state machine's response and the entry's index. The error wraps
// ErrNotLeader if the entry will certainly never be committed, else ErrUncertain.
func (f Future) Wait(ctx context.Context) (response any, index uint64, err error) {
	if f.err != nil {
		return nil, 0, f.err
	}
	if err := awaitFuture(ctx, f.inner); err != nil {
		return nil, 0, wrapProposalError(err)
	}
	return f.inner.Response(), f.inner.Index(), nil
}

// wrapProposalError wraps Raft's error for a proposal. It wraps it in ErrNotLeader if the entry will certainly never be committed, else in
// ErrUncertain.
func wrapProposalError(err error) error {
	for _, certain := range []error{raft.ErrNotLeader, raft.ErrEnqueueTimeout, raft.ErrLeadershipTransferInProgress, errNoRoom} {
		if errors.Is(err, certain) {
			return fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
	}
	return fmt.Errorf("%w: %w", ErrUncertain, err)
}
