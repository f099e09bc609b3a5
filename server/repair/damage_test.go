package repair_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/repair"
	"github.com/highlander-io/highlander/test/expect"
)

var destinations = []string{"lts", "down", "remote"}

func foundNode(t *testing.T) *node {
	n := &node{t: t, dir: t.TempDir(), state: fsm.New(fsm.Options{})}
	n.entries = []*raft.Log{expect.Value(cluster.FoundAlone(n.dir, "n1", "127.0.0.1:6746"))}
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level4})
	return n
}

// passAt moves the cursor of a destination to the end of the log, over this many delivered batches.
func (n *node) passAt(destination string, batches uint64) {
	d, _ := n.state.Destination(destination)
	n.pass(batches, func(m *fsm.CursorMove) { m.Destination, m.From = destination, d.Cursor })
}

// newNodeWithEveryKind writes a log in which batches wait in each way: behind the cursor of a destination that no later
// entry names, in the lanes of a tenant and of a group, and in an overtaken part. Each lane begins with one entry, and
// none has moved since.
func newNodeWithEveryKind(t *testing.T) *node {
	n := foundNode(t)
	edge := fsm.GroupID{Name: "edge"}
	edgeLane := fsm.GroupLane(edge)
	one := fsm.Backlog{Entries: 1, Samples: 10, Bytes: 8}
	n.apply(&fsm.Retention{MaxBytes: 1 << 30, Duration: time.Hour.Milliseconds()})
	for _, name := range append(destinations, "gone") {
		n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: name, URL: "http://" + name})
	}
	for group, source := range map[fsm.GroupID]string{prod: "a", team: "t", edge: "e"} {
		n.apply(&fsm.Switchover{Group: group, To: source, Reason: fsm.ReasonFirst})
	}
	n.send(prod, "a", 1)
	first := n.last()
	n.apply(&fsm.DeadLetter{ID: "x", Destination: "lts", Group: prod, Index: first, Protocol: wire.V1, Samples: 3})
	n.pass(1, func(m *fsm.CursorMove) { m.Delivered, m.DeadLetter = 7, 3 })
	n.passAt("remote", 1)
	n.apply(&fsm.DeadLetterOp{Op: fsm.OpPurge, ID: "x"})
	n.apply(&fsm.ReplayOp{Op: fsm.OpStart, Destination: "lts", From: first - 1, To: first, Backlog: one})
	n.apply(&fsm.ReplayOp{Op: fsm.OpCancel, Destination: "lts"})
	n.apply(&fsm.DestinationOp{Op: fsm.OpForget, Name: "gone"})

	n.apply(&fsm.TenantOp{Tenant: "team", Header: "Thanos-Tenant"})
	n.send(team, "t", 1)
	n.send(prod, "a", 1)
	n.pass(1, func(m *fsm.CursorMove) { m.Deferred = map[fsm.Lane]fsm.Backlog{fsm.TenantLane("team"): one} })
	n.send(edge, "e", 1)
	n.pass(0, func(m *fsm.CursorMove) { m.Deferred = map[fsm.Lane]fsm.Backlog{edgeLane: one} })
	remote, _ := n.state.Destination("remote")
	n.apply(&fsm.WindowProgress{Destination: "remote", Window: fsm.Window{After: remote.Cursor, To: n.last(), Sum: 1}})
	n.apply(&fsm.Overtake{Destination: "remote", From: remote.Cursor})

	n.apply(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence, CutoffsFrom: first})
	n.send(prod, "b", 2)
	n.pass(1, func(*fsm.CursorMove) {})
	n.passAt("remote", 1)
	n.apply(&fsm.SwitchoverEnd{Group: prod, Epoch: 2})
	n.apply(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "b"})
	n.apply(&fsm.Counters{Origin: "n1", Seq: 1})
	n.apply(&fsm.ClockOp{Time: 1})
	n.apply(&fsm.HistoryOp{Destination: "lts", DeliveryHistory: fsm.DeliveryHistory{Since: 1}})
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level5, Time: 1})
	n.apply(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{{Group: &prod, Period: fsm.Period{From: 1, To: 99_000}, Cause: fsm.CauseAway}}})
	n.apply(&fsm.StandbyCounts{Origin: "n1", Seq: 2, Groups: []fsm.GroupStandbyCounts{{Group: prod}}})
	n.apply(&fsm.GapWatch{Group: prod, Interval: 15_000})
	n.apply(&fsm.LateBatch{Destination: "lts", Batch: fsm.Batch{Group: prod, Part: 1, Parts: 1, Protocol: 1}})
	n.apply(&fsm.CursorMove{Destination: "lts", Lane: fsm.LateLane, From: n.last() - 1, To: n.last(), Entries: 1})
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level7, Time: 1})
	n.apply(&fsm.LeaseOp{Run: "r", Groups: []fsm.GroupID{prod}})
	n.apply(&fsm.GapAttempts{Gap: 1, Count: 1, Reason: "failed"})
	n.apply(&fsm.VerifyRun{Destination: "lts", Result: fsm.VerifyFailed})
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level8, Time: 1})
	n.apply(&fsm.Proof{Destination: "lts", Revision: 1, Verification: n.state.Verification("lts")})
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level9, Time: 1})
	n.apply(&fsm.ReplicasSeen{Group: prod})
	n.apply(&fsm.DestinationAttempts{Destination: "lts", GapAttempts: fsm.GapAttempts{Gap: 1, Count: 2, Reason: "failed"}})
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level10, Time: 1})
	n.apply(&fsm.Settled{Group: prod})
	n.apply(&fsm.SiteOp{Group: edge, IsSite: true})
	n.apply(&fsm.Configure{Destinations: []fsm.Configured{{Name: "lts", URL: "http://lts", Entry: fsm.Entry{Rules: "null"}}}})
	n.send(prod, "b", 2)
	return n
}

func (n *node) options(destinations ...string) repair.Options {
	c := config.Default()
	c.Storage.Path, c.Storage.MaxBytes = n.dir, 1<<30
	for _, name := range destinations {
		c.RemoteWrite = append(c.RemoteWrite, config.RemoteWrite{Name: name, URL: "http://" + name})
	}
	return repair.Options{Config: &c, SegmentBytes: 16 << 10, Now: time.Now()}
}

func TestLogOfTheDamageTestHasEveryKindOfEntry(t *testing.T) {
	kinds := map[fsm.Kind]bool{}
	for _, entry := range newNodeWithEveryKind(t).entries[1:] {
		kinds[expect.Value(fsm.PeekKind(entry.Data))] = true
	}
	for kind := fsm.KindBatch; kind < 100; kind++ {
		_, err := fsm.PeekKind([]byte{fsm.Version, byte(kind)})
		expect.Equal(t, fmt.Sprint("the log has kind ", kind), kinds[kind], err == nil)
	}
}

// REP-1, REP-2: the repair runs as the manual says, without the configuration, and then the node starts with it.
func TestEveryReadableBatchThatWaitedStillWaits(t *testing.T) {
	expect.Slow(t)
	last := newNodeWithEveryKind(t).last()
	for _, snapshotAfter := range []uint64{0, 14, 24} {
		for lost := uint64(1); lost <= last; lost++ {
			n := newNodeWithEveryKind(t)
			n.store(snapshotAfter)
			n.damage(lost)
			result := expect.Value(repair.Run(t.Context(), n.options()))
			expect.Value(repair.Complete(t.Context(), n.options(destinations...)))
			repaired := n.reopen()
			for _, name := range destinations {
				waiting := repaired.waiting(name)
				for batch := range n.waiting(name) {
					isLost := batch == fmt.Sprintf("batch %02d", lost)
					isReported := result.LostUndelivered == 1 && expect.Value(datadir.ReadLoss(n.dir)).Entries == 1
					if isLost && !isReported || !isLost && !waiting[batch] {
						t.Errorf("snapshot at %d, entry %d lost: %s lacks %s, and the result is %+v", snapshotAfter, lost, name, batch, result)
					}
				}
			}
		}
	}
}

func TestOnlyTheFirstStartCompletesARepair(t *testing.T) {
	n := newNodeWithEveryKind(t)
	n.store(0)
	n.damage(5) // registers the destination that is down
	expect.Value(repair.Run(t.Context(), n.options()))
	expect.Equal(t, "added at the first start", fmt.Sprint(expect.Value(repair.Complete(t.Context(), n.options(destinations...)))), "[down]")
	expect.Equal(t, "headers of a tenant", fmt.Sprint(n.reopen().state.TenantHeaders("team")), "[X-Scope-Orgid Thanos-Tenant]")
	expect.Equal(t, "added at a later one", len(expect.Value(repair.Complete(t.Context(), n.options("new")))), 0)
}

func TestRepairKeepsWhichGroupsAreSites(t *testing.T) {
	n := newNodeWithEveryKind(t)
	n.apply(&fsm.SiteOp{Group: team})
	n.store(0)
	n.damage(n.last() - 1)
	expect.Value(repair.Run(t.Context(), n.options()))
	expect.Equal(t, "sites", fmt.Sprint(n.reopen().state.Sites()), "map[{ edge}:true "+fmt.Sprint(team)+":false]")
}

// After a crash the log does not know where it ended. Only the snapshot tells that there was more.
func TestLostEndOfTheLogBelowTheSnapshotIsReported(t *testing.T) {
	const batches, lost = 70, 60
	began := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	n := foundNode(t)
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts"})
	for i := range batches {
		at := began.Add(time.Duration(i) * time.Minute).UnixMilli()
		n.apply(&fsm.Batch{
			Flags: fsm.FlagWithoutSource, RequestID: fsm.RequestID{byte(i)}, Part: 1, Parts: 1, Protocol: wire.V1,
			Counts: wire.Counts{Floats: 1, MinTime: at, MaxTime: at}, Time: at,
		})
	}
	n.store(n.last())
	for i := range uint64(lost) {
		n.damage(n.last() - i)
	}
	expect.NoError(t, os.Remove(filepath.Join(n.dir, "wal", "first"))) // it has the mark of a clean stop
	options := n.options()
	result := expect.Value(repair.Run(t.Context(), options))
	expect.Equal(t, "lost entries, and undelivered ones", fmt.Sprint(result.LostEntries, result.LostUndelivered), "60 60")
	loss := expect.Value(datadir.ReadLoss(n.dir))
	expect.Equal(t, "period", loss.Period(), "between 2026-03-01 12:09:00 UTC and the node's stop")
	expect.Equal(t, "shown after 23 hours", loss.IsShown(options.Now.Add(23*time.Hour)), true)
	expect.Equal(t, "shown after a day", loss.IsShown(options.Now.Add(24*time.Hour)), false)
}

// An older release must refuse the repaired log, since it would take the columns for damaged Snappy and drop them.
func TestColumnsKeepALostFeatureLevel(t *testing.T) {
	n := foundNode(t)
	n.apply(&fsm.ClusterOp{FeatureLevel: fsm.Level6})
	raised := n.last()
	n.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts"})
	n.apply(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst})
	const series = "\x0a\x15\x0a\x0f\x0a\x08__name__\x12\x03cpu\x12\x02\x10\x01"
	sent := fsm.Batch{
		Group: prod, Source: "a", Epoch: 1, Part: 1, Parts: 1, Protocol: wire.V1, Time: 1,
		Counts: wire.Counts{Series: 1000, Floats: 1000}, Body: wire.Compress(nil, bytes.Repeat([]byte(series), 1000)),
	}
	stored := expect.Value(fsm.DecodeBatch(expect.Value(sent.AppendRecompressed(nil))))
	n.apply(&stored)
	n.store(0)
	n.damage(raised)
	expect.Value(n.repair(false))
	repaired := n.reopen()
	expect.Equal(t, "feature level", repaired.state.FeatureLevel(), fsm.Level6)
	expect.Equal(t, "the batch still waits", repaired.waiting("lts")[string(stored.Body)], true)
}
