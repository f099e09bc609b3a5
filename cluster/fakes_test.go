package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

// memoryLog is a log in memory. It refuses gaps, and ignores deletions outside its range.
type memoryLog struct {
	*raft.InmemStore
	mu     sync.Mutex
	onTrim func(lowest, highest, last uint64)
}

func newMemoryLog() *memoryLog { return &memoryLog{InmemStore: raft.NewInmemStore()} }

func (l *memoryLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *memoryLog) StoreLogs(entries []*raft.Log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, _ := l.LastIndex()
	copies := make([]*raft.Log, len(entries))
	for i, entry := range entries {
		if last != 0 && entry.Index != last+uint64(i)+1 {
			return fmt.Errorf("entry %d after %d", entry.Index, last)
		}
		kept := *entry
		copies[i] = &kept
	}
	return l.InmemStore.StoreLogs(copies)
}

func (l *memoryLog) DeleteRange(lowest, highest uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	if highest < first || lowest > last {
		return nil
	}
	if l.onTrim != nil {
		l.onTrim(lowest, highest, last)
	}
	return l.InmemStore.DeleteRange(lowest, highest)
}

func (l *memoryLog) entries(t testing.TB) (all []raft.Log) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		expect.NoError(t, l.GetLog(index, &entry))
		all = append(all, entry)
	}
	return all
}

// end returns the index and the term of the last entry.
func (l *memoryLog) end() [2]uint64 {
	last, _ := l.LastIndex()
	var entry raft.Log
	_ = l.GetLog(last, &entry)
	return [2]uint64{entry.Index, entry.Term}
}

// commands returns the index of each command, by its text.
func (l *memoryLog) commands(t testing.TB) map[string]uint64 {
	t.Helper()
	found := make(map[string]uint64)
	for _, entry := range l.entries(t) {
		if entry.Type == raft.LogCommand {
			found[string(entry.Data)] = entry.Index
		}
	}
	return found
}

// fsm is a state machine like the real one: it counts batches and holds a cursor. Its snapshots hold no batches.
type fsm struct {
	mu         sync.Mutex
	state      fsmState
	batches    atomic.Int64 // number of batches that this process has applied
	floorReads atomic.Int64 // calls of floor since the last snapshot
}

type fsmState struct {
	Cursor  uint64
	Batches int
	Applied uint64
	Hash    uint64
}

func (l *fsm) ApplyBatch(entries []*raft.Log) []any {
	responses := make([]any, len(entries))
	for i, entry := range entries {
		if entry.Type == raft.LogCommand {
			responses[i] = l.Apply(entry)
		}
	}
	return responses
}

func (l *fsm) Apply(entry *raft.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := string(entry.Data)
	if cursor, ok := strings.CutPrefix(text, "cursor:"); ok {
		to, err := strconv.ParseUint(cursor, 10, 64)
		if err != nil {
			panic(err)
		}
		l.state.Cursor = max(l.state.Cursor, to)
	} else {
		l.state.Batches++
	}
	for _, b := range entry.Data {
		l.state.Hash = l.state.Hash*1099511628211 + uint64(b)
	}
	l.state.Applied = entry.Index
	l.batches.Add(1)
	return "applied " + text
}

func (l *fsm) StoreConfiguration(uint64, raft.Configuration) {}

func (l *fsm) Snapshot() (raft.FSMSnapshot, error) {
	l.floorReads.Store(0)
	return l.now(), nil
}

func (l *fsm) now() fsmState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

func (l *fsm) floor() uint64 {
	l.floorReads.Add(1)
	return l.now().Cursor + 1
}

func (s fsmState) Persist(sink raft.SnapshotSink) error {
	return errors.Join(json.NewEncoder(sink).Encode(s), sink.Close())
}

func (fsmState) Release() {}

func (l *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = fsmState{}
	return json.NewDecoder(r).Decode(&l.state)
}

// network connects the nodes of a test by names instead of addresses. It can isolate a node.
type network struct {
	mu    sync.Mutex
	where map[string]string // advertised address → bound address
	cut   map[string]bool
	conns map[net.Conn][2]string
}

func newNetwork() *network {
	return &network{where: make(map[string]string), cut: make(map[string]bool), conns: make(map[net.Conn][2]string)}
}

func (f *network) dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		f.mu.Lock()
		bound, ok := f.where[to]
		blocked := f.cut[from] || f.cut[to]
		f.mu.Unlock()
		if !ok || blocked {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("no route from %s to %s", from, to)}
		}
		conn, err := transport.DialTCP(ctx, bound)
		if err != nil {
			return nil, err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.cut[from] || f.cut[to] { // a node was isolated while the connection was opened
			conn.Close()
			return nil, fmt.Errorf("no route from %s to %s", from, to)
		}
		f.conns[conn] = [2]string{from, to}
		return conn, nil
	}
}

func (f *network) isolate(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut[address] = true
	for conn, ends := range f.conns {
		if slices.Contains(ends[:], address) {
			conn.Close()
			delete(f.conns, conn)
		}
	}
}

func (f *network) reconnect(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.cut, address)
}

func (f *network) place(address, bound string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.where[address] = bound
}
