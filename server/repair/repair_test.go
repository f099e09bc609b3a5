package repair_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/repair"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

var prod, team = fsm.GroupID{Name: "prod"}, fsm.GroupID{Tenant: "team", Name: "g"}

// node is the data directory of a single node, with the state that its log leads to.
type node struct {
	t       *testing.T
	dir     string
	state   *fsm.FSM
	entries []*raft.Log

	isNewestFirst bool
}

func (n *node) last() uint64 { return uint64(len(n.entries)) }

func (n *node) apply(command any) any {
	entry := &raft.Log{Index: n.last() + 1, Term: 1, Data: expect.Value(fsm.Encode(command))}
	n.entries = append(n.entries, entry)
	response := n.state.Apply(entry)
	if err, failed := response.(error); failed {
		n.t.Fatal(err)
	}
	return response
}

// send adds a batch of ten samples. Its body of eight bytes names its index.
func (n *node) send(group fsm.GroupID, source string, epoch uint64) {
	n.apply(&fsm.Batch{
		Group: group, Source: source, Epoch: epoch, RequestID: fsm.RequestID{byte(n.last())}, Part: 1, Parts: 1,
		Protocol: wire.V1, Counts: wire.Counts{Floats: 10}, Time: 1, Body: fmt.Appendf(nil, "batch %02d", n.last()+1),
	})
}

// pass moves the cursor of lts to the end of the log, over this many batches besides those that change defers.
func (n *node) pass(batches uint64, change func(*fsm.CursorMove)) {
	d, _ := n.state.Destination("lts")
	move := &fsm.CursorMove{
		Destination: "lts", From: d.Cursor, To: n.last(),
		Entries: batches, Samples: 10 * batches, Bytes: 8 * batches, Delivered: 10 * batches,
	}
	change(move)
	n.apply(move)
}

// newNode writes a log with two destinations, a switchover, a batch that was not accepted, a dead letter, a hold, a
// lane, a weight and a pin. If snapshotAfter is an index, it takes a snapshot there.
func newNode(t *testing.T, snapshotAfter uint64) *node {
	n := &node{t: t, dir: t.TempDir(), state: fsm.New(fsm.Options{})}
	n.entries = []*raft.Log{expect.Value(cluster.FoundAlone(n.dir, "n1", "127.0.0.1:6746"))}
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level2})
	n.apply(&fsm.Retention{MaxBytes: 1 << 30})
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts"})
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "archive", URL: "http://archive"})
	n.apply(&fsm.DestinationOp{Op: fsm.OpPause, Name: "archive"})
	n.apply(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst})
	n.apply(&fsm.Switchover{Group: team, To: "t", Reason: fsm.ReasonFirst})
	n.send(prod, "a", 1)
	n.apply(&fsm.DeadLetter{ID: "x", Destination: "lts", Group: prod, Index: n.last(), Protocol: wire.V1, Samples: 3})
	n.pass(1, func(m *fsm.CursorMove) { m.Delivered, m.DeadLetter = 7, 3 })
	n.send(prod, "a", 1)
	n.pass(1, func(m *fsm.CursorMove) { m.Delivered, m.Dropped = 6, map[string]uint64{fsm.DroppedTooOld: 4} })
	n.apply(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: "a", Weight: 7})
	n.apply(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence})
	n.send(prod, "a", 1) // no longer current
	for range 2 {
		n.send(team, "t", 1)
		n.send(prod, "b", 2)
		n.pass(1, func(m *fsm.CursorMove) {
			m.Deferred = map[fsm.Lane]fsm.Backlog{fsm.TenantLane("team"): {Entries: 1, Samples: 10, Bytes: 8}}
		})
	}
	n.pass(1, func(m *fsm.CursorMove) { m.Lane, m.From, m.To = fsm.TenantLane("team"), 12, 18 })
	n.apply(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "b"})
	n.send(prod, "b", 2)
	n.send(team, "t", 1)

	n.store(snapshotAfter)
	return n
}

// store writes the entries into the log. If snapshotAfter is an index, it takes a snapshot there.
func (n *node) store(snapshotAfter uint64) {
	t := n.t
	log := expect.Value(wal.Open(wal.Options{Dir: filepath.Join(n.dir, "wal"), SegmentBytes: 16 << 10}))
	expect.NoError(t, log.StoreLogs(n.entries), log.Close())
	if snapshotAfter > 0 {
		then := fsm.New(fsm.Options{})
		then.ApplyBatch(n.entries[:snapshotAfter])
		meta := raft.SnapshotMeta{Version: 1, Index: snapshotAfter, Term: 1, Configuration: raft.DecodeConfiguration(n.entries[0].Data)}
		expect.NoError(t, cluster.WriteSnapshot(n.dir, meta, expect.Value(then.Snapshot())))
	}
}

// damage zeroes the checksum of an entry.
func (n *node) damage(index uint64) {
	file := expect.Value(filepath.Glob(filepath.Join(n.dir, "wal", "*.wal")))[0]
	data, at := expect.Value(os.ReadFile(file)), 4096
	for _, before := range n.entries[:index-1] {
		at += (48 + len(before.Data) + 7) &^ 7
	}
	clear(data[at : at+4])
	expect.NoError(n.t, os.WriteFile(file, data, 0o600))
}

func (n *node) repair(force bool) (api.Repair, error) {
	c := config.Default()
	c.Storage.Path, c.Storage.MaxBytes = n.dir, 1<<30
	c.RemoteWrite = []config.RemoteWrite{{Name: "lts", NewestFirst: n.isNewestFirst}, {Name: "archive"}}
	return repair.Run(n.t.Context(), repair.Options{Config: &c, SegmentBytes: 16 << 10, Force: force, Now: time.Now()})
}

// reopen returns the node as a start would find it now.
func (n *node) reopen() *node {
	next := &node{t: n.t, dir: n.dir, state: fsm.New(fsm.Options{})}
	expect.NoError(n.t, wal.Dump(filepath.Join(n.dir, "wal"), 0, 0, func(e wal.Entry) error {
		next.entries = append(next.entries, &raft.Log{Index: e.Index, Type: e.Type, Data: bytes.Clone(e.Data)})
		return nil
	}))
	next.state.ApplyBatch(next.entries)
	return next
}

// waiting returns the bodies of the batches that a destination has still to get, and checks its backlog against them.
func (n *node) waiting(destination string) map[string]bool {
	d, _ := n.state.Destination(destination)
	bodies := map[string]bool{}
	for _, e := range n.entries[1:] {
		b, err := fsm.DecodeBatch(e.Data)
		lane := d.LaneOf(b.Group)
		isOvertaken := slices.ContainsFunc(d.Overtaken(), func(p fsm.OvertakenPart) bool { return p.Cursor < e.Index && e.Index <= p.To })
		if err == nil && !n.state.NotAccepted(e.Index) && (e.Index > d.CursorOf(lane) || isOvertaken) {
			bodies[string(b.Body)] = true
		}
	}
	expect.Equal(n.t, "batches in the backlog of "+destination, d.Backlog.Entries, uint64(len(bodies))+d.Tenants[fsm.LateLane].Backlog.Entries)
	return bodies
}

// passedBefore returns those of some batches that a destination was done with when the log ended at an index.
func (n *node) passedBefore(index uint64, destination string, batches map[string]bool) (passed []string) {
	then := &node{t: n.t, state: fsm.New(fsm.Options{}), entries: n.entries[:max(index, 1)]}
	then.state.ApplyBatch(then.entries)
	if _, isRegistered := then.state.Destination(destination); !isRegistered {
		return nil
	}
	waiting := then.waiting(destination)
	for body := range batches {
		if body <= fmt.Sprintf("batch %02d", index) && !waiting[body] {
			passed = append(passed, body)
		}
	}
	return passed
}

func (n *node) describe() string {
	lts, _ := n.state.Destination("lts")
	archive, _ := n.state.Destination("archive")
	g, _ := n.state.Group(prod)
	return fmt.Sprint(slices.Sorted(maps.Keys(n.waiting("lts"))), slices.Sorted(maps.Keys(n.waiting("archive"))),
		lts.URL, lts.Delivered, lts.DeadLetter, lts.Held().Samples, archive.Paused, len(n.state.DeadLetters()),
		g.Current, g.Pinned, *g.FindSource("a").AdminWeight, n.state.FeatureLevel())
}

func TestLostIdentityCostsNothing(t *testing.T) {
	for _, snapshotAfter := range []uint64{0, 19} {
		n := newNode(t, snapshotAfter)
		expect.NoError(t, os.WriteFile(filepath.Join(n.dir, "node.json"), nil, 0o600))
		result := expect.Value(n.repair(false))
		expect.Equal(t, "kept and lost", fmt.Sprint(result.Batches, result.LostEntries), "8 0")
		expect.Equal(t, "state", n.reopen().describe(), n.describe())
		expect.Equal(t, "name", expect.Value(cluster.PeekIdentity(n.dir)).Name, "n1")
		expect.Equal(t, "old identity", len(expect.Value(os.ReadFile(filepath.Join(result.Aside, "node.json")))), 0)
	}
}

// REP-1, REP-2: whichever entry is lost, each destination still waits for all other batches that it waited for. It
// gets nothing again that it had passed before that entry.
func TestAnyLostEntryCostsOnlyItself(t *testing.T) {
	expect.Slow(t)
	for _, snapshotAfter := range []uint64{0, 19} {
		for index := range newNode(t, 0).last() {
			n := newNode(t, snapshotAfter)
			n.damage(index + 1)
			result := expect.Value(n.repair(false))
			expect.Equal(t, "lost entries", result.LostEntries, 1)
			repaired := n.reopen()
			for _, name := range []string{"lts", "archive"} {
				want, got := n.waiting(name), repaired.waiting(name)
				if lost := fmt.Sprintf("batch %02d", index+1); want[lost] {
					expect.Equal(t, "undelivered entries that are lost", result.LostUndelivered, 1)
					delete(want, lost)
				}
				maps.DeleteFunc(want, func(body string, _ bool) bool { return got[body] })
				if len(want) > 0 || len(n.passedBefore(max(index, snapshotAfter), name, got)) > 0 {
					t.Errorf("snapshot at %d, entry %d lost: %s waits for %v, and lacks %v", snapshotAfter, index+1, name, got, want)
				}
			}
		}
	}
}

func TestWholeDirectoryIsLeftAlone(t *testing.T) {
	n := newNode(t, 0)
	before := expect.Value(cluster.PeekIdentity(n.dir))
	_, err := n.repair(false)
	expect.Error(t, err, nil, "no damage was found")
	expect.Equal(t, "identity", expect.Value(cluster.PeekIdentity(n.dir)), before)
}

// REP-3: a repair stops after each rename of its last phase.
func TestInterruptedRepairIsCompleted(t *testing.T) {
	names := []string{"node.json", "raft.db", "wal"}
	for undone := range 2*len(names) + 1 {
		n := newNode(t, 19)
		aside, built := expect.Value(n.repair(true)).Aside, filepath.Join(n.dir, "repaired")
		expect.NoError(t, os.Mkdir(built, 0o700), os.Rename(aside, filepath.Join(built, "damaged")))
		for step := range undone {
			name := names[step/2]
			from, to := filepath.Join(n.dir, name), filepath.Join(built, name)
			if step%2 == 1 {
				from, to = filepath.Join(built, "damaged", name), from
			}
			expect.NoError(t, os.Rename(from, to))
		}
		expect.Equal(t, "interrupted", repair.IsInterrupted(n.dir), true)
		result := expect.Value(n.repair(false))
		expect.Equal(t, "interrupted afterwards", repair.IsInterrupted(n.dir), false)
		expect.Equal(t, "state", n.reopen().describe(), n.describe())
		expect.Equal(t, "old files", len(expect.Value(os.ReadDir(result.Aside))), len(names)+1)
		expect.NoError(t, cluster.CheckVote(n.dir, expect.Value(cluster.PeekIdentity(n.dir)), 1))
	}
}

func TestRepairKeepsTheHistoryOfADestination(t *testing.T) {
	n := newNode(t, 0)
	stored := n.last()
	history := fsm.DeliveryHistory{Since: 1, Days: []fsm.DeliveryDay{{SentBytes: 7}}, Outages: []fsm.Outage{{From: 2, To: 3}}}
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
	n.apply(&fsm.HistoryOp{Destination: "lts", DeliveryHistory: history})
	log := expect.Value(wal.Open(wal.Options{Dir: filepath.Join(n.dir, "wal"), SegmentBytes: 16 << 10}))
	expect.NoError(t, log.StoreLogs(n.entries[stored:]), log.Close())
	expect.Value(n.repair(true))
	expect.Equal(t, "history", fmt.Sprint(n.reopen().state.DeliveryHistory("lts")), fmt.Sprint(history))
}

func TestOvertakenBatchesStillWait(t *testing.T) {
	for lost := uint64(2); lost <= 12; lost++ {
		n := &node{t: t, dir: t.TempDir(), state: fsm.New(fsm.Options{}), isNewestFirst: true}
		n.entries = []*raft.Log{expect.Value(cluster.FoundAlone(n.dir, "n1", "127.0.0.1:6746"))}
		n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
		n.apply(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst})
		n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts"})
		n.send(prod, "a", 1)
		n.pass(1, func(*fsm.CursorMove) {})
		n.send(prod, "a", 1)
		n.send(prod, "a", 1)
		n.apply(&fsm.Overtake{Destination: "lts", From: 5})
		n.send(prod, "a", 1)
		n.pass(1, func(*fsm.CursorMove) {})
		n.send(prod, "a", 1)
		log := expect.Value(wal.Open(wal.Options{Dir: filepath.Join(n.dir, "wal"), SegmentBytes: 16 << 10}))
		expect.NoError(t, log.StoreLogs(n.entries), log.Close())
		n.damage(lost)
		expect.Value(n.repair(false))
		waiting := n.reopen().waiting("lts")
		for _, index := range []uint64{7, 8, 12} {
			if index != lost && !waiting[fmt.Sprintf("batch %02d", index)] {
				t.Errorf("entry %d lost: batch %d no longer waits", lost, index)
			}
		}
	}
}
