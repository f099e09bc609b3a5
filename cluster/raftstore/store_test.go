package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

// rig is a store without a node.
type rig struct {
	*raftstore.Store
	log   *testLog
	floor uint64
	full  error // of CheckLeaderRoom
	fatal []error

	lastSaved string   // ID of the snapshot that was written last
	truncated []string // paths of the snapshots that the step damaged has cut short
}

// newRig makes an empty store of a node that has voted in term 7, and applies the steps to it.
func newRig(t *testing.T, steps ...step) *rig {
	t.Helper()
	r := &rig{log: &testLog{InmemStore: raft.NewInmemStore()}}
	var err error
	r.Store, err = raftstore.Open(raftstore.Options{
		Dir: t.TempDir(), Log: r.log, Cluster: "c", Floor: func() uint64 { return r.floor }, Trailing: 1,
		CheckLeaderRoom: func([]*raft.Log) error { return r.full },
		Fatal:           func(err error) { r.fatal = append(r.fatal, err) }, Logger: slog.New(slog.DiscardHandler),
	})
	expect.NoError(t, err)
	t.Cleanup(func() { r.Term.Close() })
	r.NoteRestored()
	expect.NoError(t, vote(r.Term, 7, "n2"))
	for _, take := range steps {
		expect.NoError(t, take(r))
	}
	return r
}

// reopen closes the store and opens it again, as a node with entries does at a restart.
func (r *rig) reopen() error {
	opts := r.Options
	opts.HasEntries = true
	if err := r.Term.Close(); err != nil {
		return err
	}
	store, err := raftstore.Open(opts)
	if err == nil {
		r.Store = store
	}
	return err
}

func (r *rig) snapshotPath(id string) string {
	return filepath.Join(r.Dir, raftstore.SnapshotsDir, id)
}

// snapshotsOnDisk returns the sorted indices in the names of the snapshots.
func (r *rig) snapshotsOnDisk() (indices []uint64) {
	for _, entry := range expect.Value(os.ReadDir(r.snapshotPath(""))) {
		indices = append(indices, expect.Value(strconv.ParseUint(strings.Split(entry.Name(), "-")[1], 10, 64)))
	}
	slices.Sort(indices)
	return indices
}

// step changes a store, for instance by appending entries.
type step func(r *rig) error

// logged returns a step that appends entries.
func logged(from, to, term uint64) step {
	return func(r *rig) (err error) {
		for index := from; index <= to && err == nil; index++ {
			err = r.StoreLogs([]*raft.Log{{Index: index, Term: term}})
		}
		return err
	}
}

// saved returns a step that writes a snapshot of this node, or one that a leader has sent.
func saved(index, term uint64) step {
	return func(r *rig) error {
		_, transport := raft.NewInmemTransport("")
		nodes := raft.Configuration{Servers: []raft.Server{{ID: "n1/u", Address: "u.c@h:1"}}}
		sink, err := r.Create(1, index, term, nodes, 1, transport)
		if err != nil {
			return err
		}
		r.lastSaved = sink.ID()
		_, err = io.WriteString(sink, "state")
		return errors.Join(err, sink.Close())
	}
}

// damaged is a step that cuts the newest snapshot short. The store finds that when it is opened again.
func damaged(r *rig) error {
	path := r.snapshotPath(r.lastSaved)
	r.truncated = append(r.truncated, path)
	return os.Truncate(filepath.Join(path, "state.bin"), 7)
}

// lost returns a step that removes entries from the log without the store.
func lost(from, to uint64) step {
	return func(r *rig) error { return r.log.DeleteRange(from, to) }
}

// testLog is a log in memory. It refuses gaps, ignores deletions outside its range, and fails when a test asks for that.
type testLog struct {
	*raft.InmemStore
	failure error
}

func (l *testLog) StoreLogs(entries []*raft.Log) error {
	if l.failure != nil {
		return l.failure
	}
	if last, _ := l.LastIndex(); last != 0 && entries[0].Index != last+1 {
		return fmt.Errorf("entry %d after %d", entries[0].Index, last)
	}
	return l.InmemStore.StoreLogs(entries)
}

func (l *testLog) DeleteRange(lowest, highest uint64) error {
	if extent := l.extent(); highest < extent[0] || lowest > extent[1] {
		return nil
	}
	return l.InmemStore.DeleteRange(lowest, highest)
}

// extent returns the first and the last index.
func (l *testLog) extent() [2]uint64 {
	return [2]uint64{expect.Value(l.FirstIndex()), expect.Value(l.LastIndex())}
}

// STO-2: Raft may delete conflicting entries or the whole log, but no committed entry.
func TestDeleteRange(t *testing.T) {
	for _, test := range []struct {
		name      string
		before    []step
		low, high uint64
		want      [2]uint64
		fatal     bool
	}{
		{"suffix", []step{logged(1, 100, 1), saved(40, 1)}, 90, 100, [2]uint64{1, 89}, false},
		{"suffix above the floor", []step{logged(1, 100, 1), saved(40, 1)}, 51, 100, [2]uint64{1, 50}, false},
		{"everything, no snapshot", []step{logged(1, 100, 1)}, 1, 100, [2]uint64{}, false},
		{"everything although half is committed", []step{logged(1, 100, 1), saved(40, 1)}, 1, 100, [2]uint64{1, 100}, true},
		{"suffix that was committed", []step{logged(1, 100, 1), saved(40, 1)}, 40, 100, [2]uint64{1, 100}, true},
		{"beside the log", []step{logged(1, 100, 1), saved(40, 1)}, 200, 300, [2]uint64{1, 100}, false},
		{"an empty log", nil, 1, 10, [2]uint64{}, false},
		{"received: older log", []step{logged(1, 10, 1), saved(40, 2)}, 1, 10, [2]uint64{}, false},
		{"received: another history", []step{logged(1, 60, 1), saved(40, 2)}, 1, 60, [2]uint64{}, false},
		{"received: ends where the log ends", []step{logged(1, 40, 1), saved(40, 1)}, 1, 40, [2]uint64{1, 40}, false},
		{"all after a received one lost against a leader's", []step{saved(40, 2), logged(41, 50, 3)}, 41, 50, [2]uint64{}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRig(t, test.before...)
			err := r.DeleteRange(test.low, test.high)
			if (err != nil) != test.fatal || (len(r.fatal) > 0) != test.fatal {
				t.Errorf("error %v, fatal %v", err, r.fatal)
			}
			expect.Equal(t, "log", r.log.extent(), test.want)
		})
	}
}

// STO-1: after a snapshot was installed, the store knows the term of the entry at its index, although this node never had that entry.
func TestTermOfTheBaseIsKnown(t *testing.T) {
	r := newRig(t, saved(40, 7), logged(41, 50, 8))
	var entry raft.Log
	if err := r.GetLog(40, &entry); err != nil || entry.Index != 40 || entry.Term != 7 || entry.Type != raft.LogNoop {
		t.Errorf("anchor: %+v, %v", entry, err)
	}
	for _, index := range []uint64{1, 39, 51} {
		if err := r.GetLog(index, &entry); err != raft.ErrLogNotFound { // Raft compares so
			t.Errorf("index %d: %v", index, err)
		}
	}
	if err := r.GetLog(41, &entry); err != nil || entry.Term != 8 {
		t.Errorf("index 41: %+v, %v", entry, err)
	}
}

// STO-5: a write that fails, or that would leave a gap, ends the node. If there is no room for a leader's entry, the entry is refused. A
// change of nodes that cannot be stored ends the node, since Raft would count votes by it.
func TestEntriesThatCannotBeStored(t *testing.T) {
	broken, full := errors.New("input/output error"), errors.New("the disk is full")
	change := raft.Log{Index: 2, Term: 2, Type: raft.LogConfiguration}
	for name, test := range map[string]struct {
		before  []step
		failure error // of the log
		full    error
		entries []*raft.Log
		want    error
		fatal   int
	}{
		"a gap":                          {[]step{saved(40, 2), logged(41, 41, 2)}, nil, nil, []*raft.Log{{Index: 50, Term: 2}}, nil, 1},
		"a beginning without a snapshot": {nil, nil, nil, []*raft.Log{{Index: 5, Term: 2}}, nil, 1},
		"a broken disk":                  {[]step{logged(1, 5, 1)}, broken, nil, []*raft.Log{{Index: 6, Term: 1}}, broken, 1},
		"no room":                        {nil, nil, full, []*raft.Log{{Index: 1, Term: 1}}, raftstore.ErrNoRoom, 0},
		"no room for a change of nodes":  {nil, nil, full, []*raft.Log{{Index: 1, Term: 1}, &change}, raftstore.ErrNoRoom, 1},
	} {
		r := newRig(t, test.before...)
		before := r.log.extent()
		r.log.failure, r.full = test.failure, test.full
		if err := r.StoreLogs(test.entries); err == nil || test.want != nil && !errors.Is(err, test.want) || len(r.fatal) != test.fatal {
			t.Errorf("%s: error %v, fatal %v", name, err, r.fatal)
		}
		expect.Equal(t, name+": log", r.log.extent(), before)
	}
}

// Any state that a crash can leave is repaired at the start, and a damaged snapshot that the log can replace is set aside. Every other
// state is reported as damage.
func TestFilesAfterACrashAreReconciled(t *testing.T) {
	for _, test := range []struct {
		name   string
		before []step
		want   [2]uint64
		err    string
	}{
		{"installed snapshot ahead of the log", []step{logged(1, 10, 1), saved(40, 2)}, [2]uint64{}, ""},
		{"installed snapshot over another history", []step{logged(1, 50, 1), saved(40, 2)}, [2]uint64{}, ""},
		{"own snapshot", []step{logged(1, 50, 1), saved(40, 1)}, [2]uint64{1, 50}, ""},
		{"log continues the snapshot", []step{saved(40, 1), logged(41, 50, 1)}, [2]uint64{41, 50}, ""},
		{"lost log", []step{logged(1, 5, 1), lost(1, 5)}, [2]uint64{}, "its log is empty"},
		{"lost snapshots", []step{logged(1, 5, 1), lost(1, 3)}, [2]uint64{4, 5}, "the entries from 1 to 3 are missing"},
		{"gap", []step{logged(1, 50, 1), saved(10, 1), lost(1, 20)}, [2]uint64{21, 50}, "the entries from 11 to 20 are missing"},
		{"damaged, with the whole log", []step{logged(1, 50, 1), saved(40, 1), damaged}, [2]uint64{1, 50}, ""},
		{"damaged, an older one is there", []step{logged(1, 50, 1), saved(10, 1), lost(1, 9), saved(40, 1), damaged}, [2]uint64{10, 50}, ""},
		{"damaged, the log begins behind it", []step{logged(1, 50, 1), saved(40, 1), lost(1, 39), damaged}, [2]uint64{40, 50}, "cannot replace it"},
		{"damaged, received ahead of the log", []step{logged(1, 10, 1), saved(40, 2), damaged}, [2]uint64{1, 10}, "cannot replace it"},
		{"damaged, received over another history", []step{logged(1, 50, 1), saved(40, 2), damaged}, [2]uint64{1, 50}, "cannot replace it"},
		{"damaged, the log is empty", []step{saved(40, 1), damaged}, [2]uint64{}, "cannot replace it"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRig(t, test.before...)
			err := r.reopen()
			if errors.Is(err, raftstore.ErrDamaged) != (test.err != "") || err != nil && !strings.Contains(err.Error(), test.err) {
				t.Errorf("error %v, want %q", err, test.err)
			}
			expect.Equal(t, "log", r.log.extent(), test.want)
			for _, path := range r.truncated {
				if _, gone := os.Stat(path); errors.Is(gone, os.ErrNotExist) != (err == nil) {
					t.Errorf("the damaged snapshot after the start: %v", gone)
				}
			}
			if test.want == [2]uint64{} && err == nil {
				expect.NoError(t, logged(41, 41, 2)(r))
				expect.Equal(t, "log", r.log.extent(), [2]uint64{41, 41})
			}
		})
	}
}

// STO-4: a snapshot from the leader is refused if the node's log already goes further.
func TestReceivedSnapshotIsRefusedWhereTheLogGoesFurther(t *testing.T) {
	for name, test := range map[string]struct {
		before  []step
		refused bool
	}{
		"empty":                               {nil, false},
		"log ends before":                     {[]step{logged(1, 39, 1)}, false},
		"log ends there":                      {[]step{logged(1, 40, 1)}, false},
		"log goes further":                    {[]step{logged(1, 41, 1)}, true},
		"log goes further in another history": {[]step{logged(1, 41, 2)}, false},
		"same snapshot again, its answer was lost": {[]step{saved(40, 1)}, false},
		"newer snapshot":                  {[]step{saved(41, 1)}, true},
		"log after an installed snapshot": {[]step{saved(40, 1), logged(41, 42, 1)}, true},
	} {
		if err := newRig(t, test.before...).CheckReceived(40, 1); (err != nil) != test.refused {
			t.Errorf("%s: error %v, want refusal %v", name, err, test.refused)
		}
	}
}

// STO-3: a node that has received a snapshot sends none to others before its retention floor has passed that snapshot.
func TestReceivedSnapshotIsNotSentTooEarly(t *testing.T) {
	r := newRig(t, logged(1, 30, 1), saved(1, 1), saved(10, 1), saved(20, 1), saved(30, 1))
	check := func(what string, want ...uint64) {
		t.Helper()
		listed, err := r.List()
		expect.NoError(t, err)
		var got []uint64
		for _, meta := range listed {
			got = append(got, meta.Index)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	expect.NoError(t, r.reopen())
	check("while restoring", 30)
	r.NoteRestored()
	r.floor = 21
	check("serving", 20)
	r.floor = 20
	check("a snapshot at the floor", 10)
	r.floor = 5
	check("everything above the floor but index 1, whose term would look like the first entry")
	expect.NoError(t, saved(90, 2)(r), r.DeleteRange(1, 30))
	r.floor = 50
	check("installed at 90, floor 50")
	r.floor = 91
	check("installed at 90, floor 91", 90)
}

// STO-1, STO-2: compaction deletes the entries below the base. The entry at the base stays.
func TestLogIsDeletedBelowTheBase(t *testing.T) {
	r := newRig(t, logged(1, 100, 1), saved(20, 1), saved(40, 1), saved(60, 1), saved(95, 1))
	r.Trailing = 10
	for _, test := range []struct {
		floor, base, first uint64
		snapshots          []uint64
	}{
		{0, 0, 1, []uint64{20, 40, 60, 95}},
		{20, 0, 1, []uint64{20, 40, 60, 95}}, // all snapshots are above the floor
		{30, 20, 20, []uint64{20, 40, 60, 95}},
		{61, 60, 60, []uint64{60, 95}},
		{200, 95, 91, []uint64{95}}, // the last entries stay for followers a little behind
	} {
		r.floor = test.floor
		expect.NoError(t, r.Reclaim())
		expect.Equal(t, "log", r.log.extent(), [2]uint64{test.first, 100})
		base, _ := r.Snapshots()
		if got := r.snapshotsOnDisk(); base != test.base || !slices.Equal(got, test.snapshots) {
			t.Errorf("floor %d: base %d, snapshots %v; want %+v", test.floor, base, got, test)
		}
	}
}

func TestMain(m *testing.M) { leaks.Main(m) }

// readSnapshot returns the metadata and the state of a snapshot, without the fields that Raft does not use.
func (r *rig) readSnapshot(id string) (meta raft.SnapshotMeta, state string, err error) {
	found, reader, err := r.Open(id)
	if err != nil {
		return meta, "", err
	}
	defer reader.Close()
	text, err := io.ReadAll(reader)
	meta = *found
	meta.Peers = nil
	return meta, string(text), err
}

// STO-7: a snapshot with a flipped bit, a missing end, a missing file or another name is never read as another snapshot. A snapshot that a
// crash left incomplete is deleted.
func TestSnapshotDamageIsNoticed(t *testing.T) {
	r := newRig(t, logged(1, 11, 2), logged(12, 13, 3), saved(12, 3))
	id := r.lastSaved
	wantMeta, wantState, err := r.readSnapshot(id)
	if err != nil || wantState != "state" || wantMeta.Size != 5 || wantMeta.Index != 12 || wantMeta.Term != 3 || wantMeta.ConfigurationIndex != 1 || len(wantMeta.Configuration.Servers) != 1 {
		t.Fatalf("%q, %+v, %v", wantState, wantMeta, err)
	}
	// isSetAside reports whether a restart sets the snapshot aside, and puts it back for the next attempt.
	isSetAside := func(id string) bool {
		expect.NoError(t, r.reopen())
		_, count := r.Snapshots()
		return count == 0 && os.Rename(filepath.Join(r.Dir, id+".damaged"), r.snapshotPath(id)) == nil
	}
	for name, noticedMin := range map[string]int{"state.bin": 100, "meta.json": 70} { // percent; white space and the like may change
		file := filepath.Join(r.snapshotPath(id), name)
		whole, err := os.ReadFile(file)
		expect.NoError(t, err)
		count, tried := 0, 0
		try := func(damaged []byte) {
			tried++
			expect.NoError(t, os.WriteFile(file, damaged, 0o600))
			if isSetAside(id) {
				count++
			} else if meta, state, err := r.readSnapshot(id); err != nil || state != wantState || !reflect.DeepEqual(meta, wantMeta) {
				t.Errorf("%s: %q passes for %+v, %q, %v", name, damaged, meta, state, err)
			}
		}
		for i := range whole {
			damaged := bytes.Clone(whole)
			damaged[i] ^= 0x10
			try(damaged)
			try(whole[:i])
		}
		if count*100 < tried*noticedMin {
			t.Errorf("%s: %d of %d changes were noticed", name, count, tried)
		}
		expect.NoError(t, os.WriteFile(file, whole, 0o600))
	}
	half := r.snapshotPath("half" + raftstore.TemporarySuffix)
	expect.NoError(t, os.Mkdir(half, 0o700), os.Rename(r.snapshotPath(id), r.snapshotPath("3-13-0")))
	if !isSetAside("3-13-0") {
		t.Error("a snapshot passes for the one whose name it has")
	}
	if _, err := os.Stat(half); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a leftover is there: %v", err)
	}
	expect.NoError(t, os.Rename(r.snapshotPath("3-13-0"), r.snapshotPath(id)))
	expect.NoError(t, os.Remove(filepath.Join(r.snapshotPath(id), "state.bin")))
	if !isSetAside(id) {
		t.Error("a snapshot without its state is taken")
	}
}

// fullDisk is a transport that Raft's store calls when it has made the directory of a snapshot. From then on one file has no space.
type fullDisk struct {
	raft.Transport
	snapshots, file string
}

func (d fullDisk) EncodePeer(raft.ServerID, raft.ServerAddress) []byte {
	for _, dir := range expect.Value(filepath.Glob(filepath.Join(d.snapshots, "*"))) {
		_ = os.Symlink("/dev/full", filepath.Join(dir, d.file))
	}
	return nil
}

// A snapshot for which the disk has no space leaves nothing behind. It would take the last space, which cursors and votes need.
func TestFailedSnapshotLeavesNoFiles(t *testing.T) {
	for _, file := range []string{"state.bin", "meta.json"} {
		r := newRig(t)
		disk := fullDisk{snapshots: r.snapshotPath(""), file: file}
		sink, err := r.Create(1, 5, 1, raft.Configuration{Servers: []raft.Server{{}}}, 1, disk)
		if err == nil {
			_, err = sink.Write(make([]byte, 1<<20))
			_ = sink.Cancel() // as Raft does
		}
		expect.Error(t, err, syscall.ENOSPC, "")
		expect.Equal(t, file+": snapshots on disk", len(r.snapshotsOnDisk()), 0)
	}
}

// A backlog spans many more snapshots than the store keeps. The log follows the retention floor all the same, while the backlog stays as
// large and while it is delivered.
func TestLargeBacklogFreesDeliveredEntries(t *testing.T) {
	const backlog, written = 1000, 2000 // entries; a snapshot follows every tenth
	r := newRig(t)
	for last := uint64(10); last <= written+backlog; last += 10 {
		if last <= written {
			expect.NoError(t, logged(last-9, last, 1)(r), saved(last, 1)(r))
		}
		r.floor = max(last, backlog) - backlog + 1
		expect.NoError(t, r.Reclaim())
		if first := r.log.extent()[0]; first+backlog/10 < r.floor {
			t.Fatalf("the floor is %d, and the log still begins at %d", r.floor, first)
		}
	}
}

// On a full XFS, only the deleted entries make room for renaming a snapshot.
func TestLogIsDeletedAlthoughAnOldSnapshotCannotBeRemoved(t *testing.T) {
	r := newRig(t, logged(1, 100, 1), saved(58, 1))
	obstacle := r.snapshotPath(r.lastSaved + raftstore.TemporarySuffix)
	expect.NoError(t, saved(59, 1)(r))
	second := r.snapshotPath(r.lastSaved + raftstore.TemporarySuffix)
	expect.NoError(t, saved(60, 1)(r), os.WriteFile(obstacle, nil, 0o600), os.WriteFile(second, nil, 0o600))
	r.floor = 61
	expect.Error(t, r.Reclaim(), syscall.ENOTDIR, "")
	expect.Equal(t, "log", r.log.extent(), [2]uint64{58, 100})
	for index := uint64(58); index <= 60; index++ { // Raft may have read the entry before it just ahead of the deletion
		var entry raft.Log
		expect.NoError(t, r.GetLog(index, &entry))
		expect.Equal(t, fmt.Sprint("type of entry ", index), entry.Type, raft.LogCommand)
	}

	expect.NoError(t, saved(70, 1)(r), os.WriteFile(obstacle, nil, 0o600))
	r.floor = 71
	expect.Error(t, r.Reclaim(), syscall.ENOTDIR, "")
	expect.Equal(t, "log", r.log.extent(), [2]uint64{70, 100})
	expect.Equal(t, "snapshots, without the later ones that can be removed", fmt.Sprint(r.snapshotsOnDisk()), "[58 70]")
	expect.Error(t, r.GetLog(58, &raft.Log{}), raft.ErrLogNotFound, "") // else a follower at 58 would get a no-op as entry 59

	expect.NoError(t, r.reopen()) // it also removes the obstacle
	r.NoteRestored()
	r.floor = 59
	expect.Equal(t, "snapshots that would be sent, although the log does not continue them", len(expect.Value(r.List())), 0)
	r.floor = 71
	expect.NoError(t, r.Reclaim())
	expect.Equal(t, "snapshots", fmt.Sprint(r.snapshotsOnDisk()), "[70]")
}
