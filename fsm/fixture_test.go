package fsm_test

import (
	"bytes"
	"crypto/sha256"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var prod = fsm.GroupID{Name: "prod"}

// machine is an FSM with a log of its own.
type machine struct {
	*fsm.FSM
	t          testing.TB
	index      uint64
	manyGroups bool // to check the counters after each command would take too long
	serial
}

// serial makes request ids that never repeat.
type serial uint64

func (s *serial) next() fsm.RequestID {
	*s++
	return fsm.RequestID{0: byte(*s), 1: byte(*s >> 8), 2: byte(*s >> 16), 15: 1}
}

func newMachine(t testing.TB) *machine { return &machine{FSM: fsm.New(fsm.Options{}), t: t} }

// ready returns a machine with one destination and one group. Entry 1 registers "lts". Entry 2 makes "a" current, in epoch 1.
func ready(t testing.TB) *machine { return readyWith(t, fsm.Options{}) }

func readyWith(t testing.TB, o fsm.Options) *machine {
	m := &machine{FSM: fsm.New(o), t: t}
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts"})
	m.must(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst, Time: 1000})
	return m
}

// apply applies a command, and checks the counters after it.
func (m *machine) apply(command any) any {
	m.t.Helper()
	entry, err := fsm.Encode(command)
	expect.NoError(m.t, err)
	m.index++
	response := m.Apply(&raft.Log{Index: m.index, Type: raft.LogCommand, Data: entry})
	if m.manyGroups = m.manyGroups || len(m.Groups()) >= 100; !m.manyGroups {
		checkState(m.t, m.FSM)
	}
	return response
}

func (m *machine) must(command any) {
	m.t.Helper()
	if r := m.apply(command); r != nil {
		m.t.Fatalf("entry %d: %v", m.index, r)
	}
}

// refuses checks that each command fails with the error want, that its text has the given words, and that nothing changes.
func (m *machine) refuses(want error, words string, commands ...any) {
	m.t.Helper()
	for _, command := range commands {
		unchanged := restored(m.t, snapshotBytes(m.t, m.FSM))
		err, _ := m.apply(command).(error)
		expect.Error(m.t, err, want, words)
		unchanged.StoreConfiguration(m.index, raft.Configuration{}) // moves only the applied index
		if hashOf(m.FSM) != hashOf(unchanged) {
			m.t.Fatalf("%+v was refused, but the state has changed", command)
		}
	}
}

func (m *machine) send(change ...func(*fsm.Batch)) fsm.Verdict {
	m.t.Helper()
	verdict, ok := m.apply(m.batch(change...)).(fsm.Verdict)
	if !ok {
		m.t.Fatalf("entry %d: no verdict", m.index)
	}
	return verdict
}

// batch returns a batch with ten samples of source "a" in epoch 1.
func (m *machine) batch(change ...func(*fsm.Batch)) *fsm.Batch {
	b := &fsm.Batch{
		Group: prod, Source: "a", Epoch: 1, RequestID: m.next(), Part: 1, Parts: 1, Protocol: wire.V1,
		Counts: wire.Counts{Series: 10, Floats: 8, Histograms: 2, MinTime: 900, MaxTime: 1000}, Time: 1000, Body: []byte("0123456789"),
	}
	for _, c := range change {
		c(b)
	}
	return b
}

func (m *machine) group() fsm.Group {
	m.t.Helper()
	g, ok := m.Group(prod)
	if !ok {
		m.t.Fatal("no group")
	}
	return g
}

func (m *machine) destination() fsm.Destination {
	m.t.Helper()
	d, ok := m.Destination("lts")
	if !ok {
		m.t.Fatal("no destination")
	}
	return d
}

// allDelivered is the command after which a destination has everything up to an index.
func allDelivered(d fsm.Destination, to uint64) *fsm.CursorMove {
	b := d.Backlog
	return &fsm.CursorMove{Destination: d.Name, From: d.Cursor, To: to,
		Entries: b.Entries, Samples: b.Samples, Bytes: b.Bytes, Delivered: b.Samples}
}

// sink is a raft.SnapshotSink in memory.
type sink struct {
	bytes.Buffer
	fault  error // of each write
	closed bool
}

func (s *sink) ID() string    { return "memory" }
func (s *sink) Close() error  { s.closed = true; return nil }
func (s *sink) Cancel() error { return nil }
func (s *sink) Write(b []byte) (int, error) {
	n, _ := s.Buffer.Write(b)
	return n, s.fault
}

func snapshotBytes(t testing.TB, f *fsm.FSM) []byte {
	t.Helper()
	snap, err := f.Snapshot()
	expect.NoError(t, err)
	defer snap.Release()
	var s sink
	if err := snap.Persist(&s); err != nil || !s.closed {
		t.Fatalf("persist: %v, closed: %v", err, s.closed)
	}
	return s.Bytes()
}

func restore(f *fsm.FSM, snapshot []byte) error {
	return f.Restore(io.NopCloser(bytes.NewReader(snapshot)))
}

func restored(t testing.TB, snapshot []byte) *fsm.FSM {
	t.Helper()
	f := fsm.New(fsm.Options{})
	expect.NoError(t, restore(f, snapshot))
	return f
}

// checkState checks the equations of the counters (FSM-2, FSM-3), the cursors (FSM-4), and the number of groups and sources (FSM-8).
func checkState(t testing.TB, f *fsm.FSM) {
	t.Helper()
	expect.NoError(t, f.CheckCachedSums())
	for _, d := range f.Destinations() {
		if !d.Balanced() {
			t.Fatalf("FSM-2: destination's counters: %+v", d)
		}
		for name, tenant := range d.Tenants {
			end := d.Cursor
			if name == fsm.LateLane {
				end = f.Applied()
			}
			if tenant.Backlog.Entries == 0 || tenant.Cursor >= end {
				t.Fatalf("FSM-2: lane %+v of a destination at %d: %+v", name, d.Cursor, tenant)
			}
		}
		if d.Cursor > f.Applied() {
			t.Fatalf("FSM-4: cursor %d, applied %d", d.Cursor, f.Applied())
		}
	}
	groups, unneeded := f.Groups(), 0
	for _, g := range groups {
		if !g.Samples.Balanced() || !g.Standby.Balanced() {
			t.Fatalf("FSM-3: group's counters: %+v, %+v", g.Samples, g.Standby)
		}
		for _, s := range g.Sources {
			if !s.Standby.Balanced() || s.Standby.Buffered < 0 || s.Standby.BufferedBytes < 0 {
				t.Fatalf("FSM-3: source's counters: %+v", s)
			}
			if s.AdminWeight == nil && s.Standby.Buffered == 0 && s.Standby.BufferedBytes == 0 {
				unneeded++
			}
		}
	}
	if unneeded > fsm.SourcesAllMax+fsm.SourcesGranted*(fsm.GroupsMax+1) || len(groups) > fsm.GroupsMax+1 {
		t.Fatalf("FSM-8: %d sources without a weight or buffered requests, in %d groups", unneeded, len(groups))
	}
}

// hashOf returns a hash of the state's snapshot. Any goroutine may call it.
func hashOf(f *fsm.FSM) [32]byte {
	var s sink
	err := expect.Value(f.Snapshot()).Persist(&s)
	return sha256.Sum256(expect.Value(s.Bytes(), err))
}
