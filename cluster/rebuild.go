package cluster

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/cluster/transport"
)

// This file contains helpers for reading a damaged data directory and building a new one from it.

// LockDir locks a data directory so that no node can open it until the result is closed. Unlike OpenDir, it reads
// nothing.
func LockDir(path string) (io.Closer, error) { return lockDir(path) }

// PeekIdentity returns the identity in a data directory. It writes nothing.
func PeekIdentity(dir string) (Identity, error) {
	text, err := os.ReadFile(filepath.Join(dir, identityFile))
	if err != nil {
		return Identity{}, err
	}
	return decodeIdentity(text)
}

// PeekSnapshotMeta returns the metadata and the state of the newest intact snapshot in a data directory, or zero values
// if there is none. It writes nothing. Any error wraps ErrVersion.
func PeekSnapshotMeta(dir string) (meta raft.SnapshotMeta, state []byte, err error) {
	return raftstore.PeekSnapshotMeta(dir)
}

// CheckVote returns an error unless the file that holds the term and vote is intact, and is consistent with the
// identity and the term of the log's last entry.
func CheckVote(dir string, id Identity, lastTerm uint64) error {
	return raftstore.CheckTerm(dir, id.Cluster, lastTerm)
}

// NodesOf returns the names, UUIDs and addresses in a Raft configuration.
func NodesOf(c raft.Configuration) (list []NodeStatus) {
	for _, m := range membersOf(c.Servers) {
		list = append(list, NodeStatus{Name: m.Name, UUID: m.UUID, Address: m.Address, Voter: m.voter})
	}
	return list
}

// FoundAlone initializes an empty directory as the data directory of a new single-node cluster. The caller must store
// the returned entry as the first entry of the log. It may append more entries of the same term, which count as
// committed.
func FoundAlone(path, name, address string) (first *raft.Log, err error) {
	if err := transport.CheckAddress("cluster.advertise_address", address); err != nil {
		return nil, err
	}
	dir, err := OpenDir(path, DirOptions{Name: name})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	err = dir.changeIdentity(func(id *Identity) error {
		id.Cluster, id.Alone, id.HasEntries, id.Voter = uuid.NewString(), true, true, true
		return nil
	})
	if err != nil {
		return nil, err
	}
	peer := dir.ownPeer()
	peer.Address = address
	first = &raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{newServer(peer)}}),
	}
	return first, raftstore.ReplaceTerm(path, peer.Cluster, first.Term)
}
