package cluster

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file has what raftTransport does only on a witness, or in a cluster with one.

// contactInterval is how often a leader checks whether a follower responds to heartbeats again.
const contactInterval = 50 * time.Millisecond

// passCommitIndex gives Raft a refused request without its entries, and asks for a snapshot. Heartbeats have no commit
// index, so a witness with a full disk would otherwise never apply the entries that fill it, nor delete them.
func (t *raftTransport) passCommitIndex(refused *raft.AppendEntriesRequest) {
	request := *refused
	request.Entries = nil
	request.LeaderCommitIndex = min(refused.LeaderCommitIndex, refused.PrevLogEntry)
	t.passRPC(raft.RPC{Command: &request, RespChan: make(chan raft.RPCResponse, 1)})
	if t.instance.fsm.unsaved.Load() > 0 {
		t.instance.node.Compact()
	}
}

// skipDeletedEntries removes from a request what lies before the first index of a witness's log. A leader that has
// missed a response repeats entries that the witness may have deleted since. Raft would reject those, and the leader
// would go back through its whole log. Deleted entries were committed, so they need no comparison.
func skipDeletedEntries(request *raft.AppendEntriesRequest, first uint64) {
	if request.PrevLogEntry >= first {
		return
	}
	request.PrevLogEntry, request.PrevLogTerm = 0, 0
	request.Entries = slices.DeleteFunc(request.Entries, func(l *raft.Log) bool { return l.Index < first })
	if len(request.Entries) == 0 {
		request.LeaderCommitIndex = 0 // the request proves nothing about the rest of the log
	}
}

// InstallSnapshot implements raft.Transport.
func (t *raftTransport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress, request *raft.InstallSnapshotRequest,
	response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.NetworkTransport.InstallSnapshot(id, address, request, response, data)
	if err != nil {
		t.instance.awaitContact(id, request.Term)
	}
	return err
}

// awaitContact delays the report of a failed RPC until the follower accepts a heartbeat, if the cluster has a witness.
// After many failures, Raft pauses for 10 s between attempts, and a full witness would reject writes for that long
// after the follower's return.
//
// It does not wait in a term with a failed transfer. Raft accepts no entries until the goroutine that has called the
// RPC takes note of that transfer.
func (i *instance) awaitContact(id raft.ServerID, term uint64) {
	<-i.started
	isFollower := func(m member) bool { return serverID(m.Peer) == id }
	for failed := time.Now(); !i.confirmations.hasAcceptedSince(id, term, failed); time.Sleep(contactInterval) {
		members := i.members()
		mayWait := i.raft.State() == raft.Leader && i.raft.CurrentTerm() == term && i.transferTerm.Load() != term
		if !mayWait || !slices.ContainsFunc(members, isFollower) || !slices.ContainsFunc(members, member.isWitness) {
			return
		}
	}
}
