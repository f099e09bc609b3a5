package raftstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// ErrVersion means that a file is intact, but has a format that this build does not know.
var ErrVersion = errors.New("unknown format")

// Vote is what a node remembers of the elections in its cluster.
type Vote struct {
	Cluster   string // UUID of the cluster
	Term      uint64 // the latest term that the node has seen
	VoteTerm  uint64 // the term of its last vote
	Candidate []byte // the node that got this vote
}

// WriteVote creates or replaces the file that holds the term and vote, in the data directory of a stopped node.
func WriteVote(dir string, vote Vote) error {
	store, err := createTermStore(filepath.Join(dir, TermFile), vote.Cluster, vote.Term)
	if err != nil {
		return err
	}
	return errors.Join(
		store.SetUint64(keyVoteTerm, vote.VoteTerm), store.Set(keyVoteCandidate, vote.Candidate), store.Close(),
	)
}

// WriteSnapshot adds a snapshot to the data directory of a stopped node. It is durable when WriteSnapshot returns.
func WriteSnapshot(dir string, meta raft.SnapshotMeta, state raft.FSMSnapshot) error {
	files, err := openSnapshots(dir)
	if err != nil {
		return err
	}
	_, encoder := raft.NewInmemTransport("") // Raft's store only asks it to encode addresses
	sink, err := files.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, encoder)
	if err != nil {
		return err
	}
	return state.Persist(sink)
}

// PeekSnapshotMeta returns the metadata and the state of the newest intact snapshot in a data directory, or zero values
// if there is none. It reads the files of Raft's snapshot store directly, and writes nothing. It skips a snapshot that
// cannot be read, whose checksum is wrong, or whose meta.json differs from the copy at the start of its state file. Any
// error wraps ErrVersion.
func PeekSnapshotMeta(dir string) (_ raft.SnapshotMeta, state []byte, err error) {
	files := &snapshotDir{path: filepath.Join(dir, SnapshotsDir)}
	all := files.listSnapshots()
	for i := len(all) - 1; i >= 0; i-- {
		var meta struct {
			raft.SnapshotMeta
			CRC []byte
		}
		text, metaErr := os.ReadFile(filepath.Join(files.pathOf(all[i].id), "meta.json"))
		stored, stateErr := os.ReadFile(filepath.Join(files.pathOf(all[i].id), stateFile))
		if errors.Join(metaErr, stateErr, json.Unmarshal(text, &meta)) != nil {
			continue
		}
		sum := crc64.New(crc64.MakeTable(crc64.ECMA))
		sum.Write(stored)
		state, same := bytes.CutPrefix(stored, encodeMeta(&meta.SnapshotMeta))
		switch {
		case !same || !bytes.Equal(sum.Sum(nil), meta.CRC):
		case meta.Version > raft.SnapshotVersionMax:
			return raft.SnapshotMeta{}, nil, fmt.Errorf("%w: snapshot %s has version %d, this build reads version %d",
				ErrVersion, meta.ID, meta.Version, raft.SnapshotVersionMax)
		default:
			return meta.SnapshotMeta, state, nil
		}
	}
	return raft.SnapshotMeta{}, nil, nil
}

// CheckTerm returns an error unless the file that holds the term and vote is intact, and is consistent with the cluster
// UUID and the last term of the log.
func CheckTerm(dir, cluster string, lastTerm uint64) error {
	store, err := openOrCreateTermStore(filepath.Join(dir, TermFile), cluster, true, lastTerm)
	if err != nil {
		return err
	}
	return store.Close()
}
