package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/wal"
)

// propose appends an entry to the log, if the log has room for entries of its kind.
func (c *core) propose(entry []byte, timeout time.Duration) ingest.Future {
	if err := c.reserve.CheckProposal(entry); err != nil {
		return refusedProposal{err}
	}
	return c.node.Propose(entry, timeout)
}

// commit writes a command to the log. It returns the error with which the FSM answered, if it did.
func (c *core) commit(ctx context.Context, command any) error {
	entry, err := fsm.Encode(command)
	if err != nil {
		return fmt.Errorf("%w: %w", errBadInput, err)
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	response, _, err := c.propose(entry, adminTimeout).Wait(ctx)
	if err != nil {
		return err
	}
	if refused, ok := response.(error); ok {
		return refused
	}
	return nil
}

// ingestNode adapts the cluster to the interface of package ingest.
type ingestNode struct{ *core }

func (n ingestNode) IsLeader() bool { return n.node.IsLeader() }

func (n ingestNode) Propose(entry []byte, timeout time.Duration) ingest.Future {
	return n.propose(entry, timeout)
}

func (n ingestNode) Confirm(ctx context.Context) error {
	return n.node.Leadership().Confirm(ctx)
}

func (n ingestNode) Leader() http.RoundTripper {
	leader, known := n.node.Leader()
	if !known || leader.UUID == n.dir.Identity().UUID {
		return nil
	}
	return n.node.RoundTripper(leader.UUID)
}

// Peers returns the other members of the cluster.
func (n ingestNode) Peers() []ingest.Peer {
	var peers []ingest.Peer
	for _, member := range n.node.Nodes() {
		if member.UUID != n.dir.Identity().UUID {
			peers = append(peers, ingest.Peer{
				Name: member.Name + "/" + member.UUID, Voter: member.Voter, Reachable: member.Reachable, Via: n.node.RoundTripper(member.UUID),
			})
		}
	}
	return peers
}

// egressNode adapts the cluster to the interface of package egress.
type egressNode struct{ *core }

// egressTimeout bounds how long egress waits until an entry is committed. After that, it proposes the cursor or the dead letter again.
const egressTimeout = 5 * time.Second

func (n egressNode) Propose(ctx context.Context, entry []byte) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, egressTimeout)
	defer cancel()
	response, _, err := n.node.Propose(entry, egressTimeout).Wait(ctx)
	return response, err
}

func (n egressNode) Lease() error { return n.node.Leadership().Lease() }

// commandLog adapts the log to fsm.Log.
type commandLog struct{ log *wal.WAL }

func (l commandLog) First() uint64 { return l.log.Info().FirstIndex }

func (l commandLog) Reader(from uint64) fsm.LogReader { return commandReader{l.log.Reader(from)} }

type commandReader struct{ *wal.Reader }

func (r commandReader) Next(limit uint64) (uint64, []byte, error) {
	entry, err := r.Reader.Next(limit)
	if entry.Type != raft.LogCommand {
		entry.Data = nil
	}
	return entry.Index, entry.Data, err
}
