// Package memlog is a log in memory, for tests that run the state machine without Raft.
package memlog

import (
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
)

// Log implements fsm.Log. The zero value is an empty log.
type Log struct {
	mu      sync.Mutex
	entries [][]byte
	deleted uint64 // readers get no entry up to this index
}

// Commit appends an entry, applies it to a state, and returns the state's response.
func (l *Log) Commit(state *fsm.FSM, entry []byte) (response any, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry)
	index = uint64(len(l.entries))
	return state.Apply(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: entry}), index
}

// Entries returns all entries from index 1 on, including deleted ones. The caller must not change them.
func (l *Log) Entries() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.entries)
}

// DeleteBefore makes readers fail for the entries before an index.
func (l *Log) DeleteBefore(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleted = max(l.deleted+1, index) - 1
}

// First returns the lowest index that can be read.
func (l *Log) First() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deleted + 1
}

// Reader returns a reader that begins at an index.
func (l *Log) Reader(from uint64) fsm.LogReader { return &reader{l, from} }

type reader struct {
	log  *Log
	next uint64
}

func (r *reader) Next(limit uint64) (index uint64, entry []byte, err error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	index = r.next
	switch {
	case index <= l.deleted:
		return 0, nil, fmt.Errorf("entry %d is deleted; the log begins at %d", index, l.deleted+1)
	case index > min(limit, uint64(len(l.entries))):
		return 0, nil, io.EOF
	}
	r.next++
	return index, l.entries[index-1], nil
}

func (*reader) Close() {}
