package fsm_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"hash/crc32"
	"io"
	"os"
	"testing"
	"testing/iotest"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var writeGolden = flag.Bool("golden", false, "write the golden snapshot of the current version")

// goldenState returns a machine whose state has a value in every field.
func goldenState(t testing.TB) *machine {
	m := withDeadLetters(t)
	m.must(&fsm.ClusterOp{FeatureLevel: 1})
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence, Time: 2000, CutoffsFrom: 2})
	m.must(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: "a", Weight: 300})
	m.must(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "a"})
	m.must(&fsm.Counters{Origin: "n1/1", Seq: 3, Groups: []fsm.GroupCounters{{
		Group: prod, Received: map[string]uint64{"a": 3}, Deduplicated: 1, Rejected: map[string]uint64{"empty_name": 2},
		Standby:     map[string]fsm.StandbyCounters{"b": {Requests: 3, Buffered: 1, BufferedBytes: 10, Discarded: 1, Backfilled: 1}},
		Switchovers: []fsm.SwitchoverCounters{{Epoch: 2, Backfilled: 1, Deduplicated: 2, LargestGap: 3}}}}})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "x"})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "two", URL: "http://two"})
	m.must(&fsm.DestinationOp{Op: fsm.OpPause, Name: "two"})
	m.must(&fsm.CursorMove{Destination: "lts", From: 3, To: 4, Entries: 1, Samples: 10, Bytes: 10, Delivered: 4,
		Dropped: map[string]uint64{"full": 3, "relabel": 3}})
	m.send(at(3000), epoch(2), from("b"), part(70, 130))
	m.send(at(3000))
	m.send(at(4000), withoutSource, func(b *fsm.Batch) { b.Group = fsm.GroupID{Tenant: "t", Name: "other"} })
	return m
}

// The bytes of a version never change: nodes of one cluster compare them, and old snapshots must stay readable.
func TestGoldenSnapshot(t *testing.T) {
	const file = "testdata/v1.snapshot"
	got := snapshotBytes(t, goldenState(t).FSM)
	if *writeGolden {
		expect.NoError(t, os.WriteFile(file, got, 0o644))
	}
	want, err := os.ReadFile(file)
	expect.NoError(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("got\n%q\nwant\n%q", got, want)
	}
	f := restored(t, want)
	if again := snapshotBytes(t, f); !bytes.Equal(again, want) {
		t.Fatalf("restored, then\n%q\nwant\n%q", again, want)
	}
	checkState(t, f)
}

func TestRestoreRefuses(t *testing.T) {
	good := snapshotBytes(t, goldenState(t).FSM)
	refuse := func(name string, data []byte, want error) {
		t.Helper()
		m := ready(t)
		hash := hashOf(m.FSM)
		err := restore(m.FSM, data)
		if !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", name, err, want)
		}
		if hashOf(m.FSM) != hash {
			t.Fatalf("%s: the state changed", name)
		}
	}
	for n := range good {
		refuse("truncated", good[:n], fsm.ErrSnapshot)
		flipped := bytes.Clone(good)
		flipped[n] ^= 0x10
		want := fsm.ErrSnapshot
		if n == len("HLFS") { // the version follows these bytes
			want = fsm.ErrVersion
		}
		refuse("one bit", flipped, want)
	}
	fields := good[:len(good)-4]
	for n := range fields { // the same with a correct checksum
		refuse("truncated, with a sum", withChecksum(bytes.Clone(fields[:n])), fsm.ErrSnapshot)
		for _, change := range []byte{0x01, 0x7f, 0x80, 0xff} {
			damaged := bytes.Clone(fields)
			damaged[n] ^= change
			restoreDamaged(t, damaged)
		}
	}
	refuse("more", append(bytes.Clone(good), 0), fsm.ErrSnapshot)
	refuse("more, with a sum", withChecksum(append(bytes.Clone(fields), 0)), fsm.ErrSnapshot)
	refuse("feature level", snapshotOfNextLevel(t), fsm.ErrVersion)
	broken := errors.New("broken pipe")
	if err := fsm.New(fsm.Options{}).Restore(io.NopCloser(iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Fatalf("got %v", err)
	}
}

// snapshotOfNextLevel returns a snapshot of a cluster that has agreed on a feature level above that of this build.
func snapshotOfNextLevel(t *testing.T) []byte {
	fsm.FeatureLevel++
	defer func() { fsm.FeatureLevel-- }()
	m := newMachine(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.FeatureLevel})
	return snapshotBytes(t, m.FSM)
}

func withChecksum(data []byte) []byte {
	return binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
}

// Entries that are applied while a snapshot is written do not change the snapshot.
func TestSnapshotIgnoresLaterEntries(t *testing.T) {
	m := goldenState(t)
	want := snapshotBytes(t, m.FSM)
	snap, err := m.Snapshot()
	expect.NoError(t, err)
	m.must(&fsm.DeadLetterOp{Op: fsm.OpPurge})
	m.send()
	var s sink
	if err := snap.Persist(&s); err != nil || !bytes.Equal(s.Bytes(), want) {
		t.Fatalf("the snapshot moved on: %v", err)
	}
	full := errors.New("disk full")
	if err := snap.Persist(&sink{fault: full}); !errors.Is(err, full) {
		t.Fatalf("got %v, want the error of the disk", err)
	}
}

// An empty state is what a node goes back to when it joins another cluster.
func TestEmptySnapshotClearsTheState(t *testing.T) {
	m := goldenState(t)
	empty := snapshotBytes(t, fsm.New(fsm.Options{}))
	if err := restore(m.FSM, empty); err != nil || !goldenState(t).HoldsBatches() {
		t.Fatal(err)
	}
	if hashOf(m.FSM) != hashOf(fsm.New(fsm.Options{})) || m.Applied() != 0 || m.HoldsBatches() {
		t.Fatal("something is left")
	}
	m.index = 0
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
}

// FuzzRestore corrects the checksum, so that the fields are decoded. If a snapshot is accepted, its counters balance, the state gives an
// equal snapshot, and entries can be applied to it.
func FuzzRestore(f *testing.F) {
	f.Add(snapshotBytes(f, fsm.New(fsm.Options{})))
	f.Add(snapshotBytes(f, goldenState(f).FSM))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 4 {
			data = data[:len(data)-4]
		}
		if m := restoreDamaged(t, data); m != nil {
			changeAll(t, m)
		}
	})
}

// restoreDamaged restores a damaged snapshot with a correct checksum. It returns nil if Restore fails. Otherwise it checks that the
// counters balance, and that the state gives an equal snapshot.
func restoreDamaged(t *testing.T, data []byte) *fsm.FSM {
	t.Helper()
	f := fsm.New(fsm.Options{})
	if restore(f, withChecksum(bytes.Clone(data))) != nil {
		return nil
	}
	checkState(t, f)
	again := snapshotBytes(t, f)
	if third := snapshotBytes(t, restored(t, again)); !bytes.Equal(again, third) {
		t.Fatalf("FSM-1:\n%q\n%q", again, third)
	}
	f.Floor()
	f.DeadLetters()
	return f
}

// changeAll applies commands that change everything in a restored state, and checks the counters after each command.
func changeAll(t *testing.T, f *fsm.FSM) {
	if f.Applied() > 1<<63 {
		return // no log gets there
	}
	m := &machine{FSM: f, t: t, index: f.Applied()}
	for _, g := range f.Groups() {
		for _, s := range g.Sources {
			leave := fsm.StandbyCounters{Buffered: -s.Standby.Buffered, BufferedBytes: -s.Standby.BufferedBytes,
				Discarded: uint64(s.Standby.Buffered)}
			m.apply(&fsm.Counters{Origin: "n", Seq: m.index,
				Groups: []fsm.GroupCounters{{Group: g.ID, Standby: map[string]fsm.StandbyCounters{s.Name: leave}}}})
		}
		m.apply(&fsm.Switchover{Group: g.ID, FromEpoch: g.Epoch, To: "new", Reason: fsm.ReasonFirst, Time: 1})
		m.send(func(b *fsm.Batch) { b.Group, b.Source, b.Epoch = g.ID, "new", g.Epoch+1 })
	}
	for _, l := range f.DeadLetters() {
		m.apply(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: l.ID})
		m.apply(&fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: l.ID})
	}
	for _, d := range f.Destinations() {
		m.apply(allDelivered(d, m.index))
		if d.Name != "" {
			m.apply(&fsm.DestinationOp{Op: fsm.OpForget, Name: d.Name})
		}
	}
}
