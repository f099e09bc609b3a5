package fsm_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

const minute = int64(60_000)

// retaining returns a machine at Level2 with a retention. Its first batch is entry 5.
func retaining(t *testing.T, duration time.Duration, maxBytes uint64) *machine {
	m := readyWith(t, fsm.Options{MarginBytes: 1})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level2})
	m.must(&fsm.Retention{Duration: duration.Milliseconds(), MaxBytes: maxBytes})
	return m
}

// pass moves the destination's cursor over its whole backlog. With a reason, the samples are dropped.
func (m *machine) pass(reason string, now int64) {
	m.t.Helper()
	d := m.destination()
	c := allDelivered(d.WithoutReplay(), m.index)
	if c.Time = now; reason != "" {
		c.Delivered, c.Dropped = 0, map[string]uint64{reason: c.Samples}
	}
	m.must(c)
}

func (m *machine) held() fsm.Hold {
	d := m.destination()
	return d.Held()
}

func startReplay(from, to, batches uint64) *fsm.ReplayOp {
	return &fsm.ReplayOp{
		Op: fsm.OpStart, Destination: "lts", From: from, To: to, Backlog: fsm.Backlog{batches, 10 * batches, 10 * batches},
		Time: int64(from),
	}
}

func moveReplay(from, to, batches uint64) *fsm.CursorMove {
	return &fsm.CursorMove{
		Destination: "lts", Lane: fsm.ReplayLane, From: from, To: to,
		Entries: batches, Samples: 10 * batches, Bytes: 10 * batches, Delivered: 10 * batches,
	}
}

// refusedAsTooOld returns a machine whose destination has refused the batches 5, 7 and 8. Entry 6 was not accepted.
func refusedAsTooOld(t *testing.T) *machine {
	m := retaining(t, 0, 1<<20)
	m.send()
	m.send(from("b"))
	m.send()
	m.send()
	m.pass(fsm.DroppedTooOld, minute)
	return m
}

func TestReplaysNeedLevel2(t *testing.T) {
	m := ready(t)
	m.send()
	m.pass(fsm.DroppedTooOld, 0)
	m.refuses(fsm.ErrFeatureLevel, "feature level 2", &fsm.Retention{MaxBytes: 1 << 20}, startReplay(2, 3, 1))
	expect.Equal(t, "held", m.held().Samples, 0)
}

func TestWhatIsHeld(t *testing.T) {
	for reason, want := range map[string]uint64{fsm.DroppedTooOld: 10, fsm.DroppedAgeLimit: 0, "unconfirmed": 0, "": 0} {
		m := retaining(t, 0, 1<<20)
		m.send()
		m.pass(reason, minute)
		expect.Equal(t, reason+": held", m.held().Samples, want)
		expect.Equal(t, reason+": the batch is retained", m.Retained().From <= 5, want > 0)
		if reason == fsm.DroppedAgeLimit {
			expect.Equal(t, "counted as too old", m.destination().Dropped[fsm.DroppedTooOld], 10)
		}
	}
}

func TestHoldLastsADay(t *testing.T) {
	m := refusedAsTooOld(t)
	until := minute + fsm.HoldFor.Milliseconds()
	for now := minute; now < until; now += 60 * minute {
		m.send(at(now))
		m.pass("", now)
	}
	m.must(&fsm.Retention{MaxBytes: 1 << 20, Time: until - 1})
	m.FSM = restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "hold", m.held(), fsm.Hold{From: 1, To: 8, Samples: 30, Until: until})
	expect.Equal(t, "floor", m.Floor(), 2)
	expect.Equal(t, "entry 6 is still known", m.NotAccepted(6), true)

	m.must(&fsm.Retention{MaxBytes: 1 << 20, Time: until})
	expect.Equal(t, "held", m.held().Samples, 0)
	expect.Equal(t, "lost", m.destination().Unheld, 30)
	expect.Equal(t, "retained from", m.Retained().From, m.destination().Cursor+1)
	m.refuses(fsm.ErrCursor, "no longer retains entry 5", startReplay(4, 8, 3))
}

func TestRetentionKeepsItsTime(t *testing.T) {
	m := retaining(t, time.Hour, 1<<30)
	indexAt := map[int64]uint64{}
	for i := int64(1); i <= 200; i++ {
		m.send(at(i * minute))
		indexAt[i] = m.index
		m.pass("", i*minute)
	}
	expect.Equal(t, "retained from", m.Retained().From, indexAt[140])
	expect.Equal(t, "floor", m.Floor(), indexAt[140])
	expect.Equal(t, "where a search begins", m.RetainedSince(time.UnixMilli(190*minute)), indexAt[188])
	m.must(&fsm.Retention{Duration: 180 * minute, MaxBytes: 1 << 30})
	expect.Equal(t, "a longer retention brings nothing back", m.Retained().From, indexAt[140])
}

func TestRetainedEntriesMakeRoomForABacklog(t *testing.T) {
	const limit, batch = 1 << 20, 32 << 10
	m := retaining(t, time.Hour, limit)
	for range 64 {
		m.send(size(batch))
		m.pass(fsm.DroppedTooOld, minute)
	}
	if d := m.destination(); d.Held().Samples+d.Unheld != 640 || d.Held().Samples < 300 || d.Held().Samples > 320 {
		t.Fatalf("%d samples are held and %d lost, want about half of 640 each", d.Held().Samples, d.Unheld)
	}
	for range 40 {
		m.send(size(batch))
		retained, backlog := m.Retained().Bytes, m.destination().Backlog.Bytes
		if retained+backlog > max(limit+batch, backlog) || retained+backlog < limit-3*batch {
			t.Fatalf("%d bytes are retained beside a backlog of %d", retained, backlog)
		}
	}
	expect.Equal(t, "retained from", m.Retained().From, m.destination().Cursor+1)
	expect.Equal(t, "lost", m.destination().Unheld, 640)
}

func TestReplayIsCounted(t *testing.T) {
	m := refusedAsTooOld(t)
	m.refuses(fsm.ErrCursor, "the destination is at 8", startReplay(1, 9, 3), startReplay(8, 8, 1))
	m.refuses(fsm.ErrUnbalanced, "0 batches", startReplay(1, 8, 0))
	m.must(startReplay(1, 8, 3))
	m.must(startReplay(1, 8, 3)) // proposed twice
	m.refuses(fsm.ErrInUse, "another replay", startReplay(4, 8, 3))
	m.send()
	d := m.destination()
	expect.Equal(t, "backlog", d.Backlog.Samples, 40)
	expect.Equal(t, "live backlog", d.WithoutReplay().Backlog.Samples, 10)
	expect.Equal(t, "waiting for a replay", d.Held().Samples, 0)
	m.pass("", minute)
	own, limit, _ := m.Position("lts", fsm.ReplayLane)
	expect.Equal(t, "cursor and limit", [2]uint64{own, limit}, [2]uint64{1, 8})

	m.refuses(fsm.ErrCursor, "at most 8", moveReplay(1, 9, 3))
	m.must(moveReplay(1, 5, 1))
	m.FSM = restored(t, snapshotBytes(t, m.FSM))
	expect.Equal(t, "retained from", m.Retained().From, 6)
	m.must(moveReplay(5, 8, 2))
	d = m.destination()
	expect.Equal(t, "accepted, replayed, delivered, too old, lost",
		[5]uint64{d.Accepted, d.Replayed, d.Delivered, d.Dropped[fsm.DroppedTooOld], d.Unheld}, [5]uint64{70, 30, 40, 30, 0})
	expect.Equal(t, "delivered by the replay", d.Replay.Delivered, 30)
	expect.Equal(t, "lanes and holds", len(d.Tenants)+len(d.Holds), 0)
	expect.Equal(t, "retained from", m.Retained().From, d.Cursor+1)
}

func TestSamplesRefusedAgainAreHeldAgain(t *testing.T) {
	m := refusedAsTooOld(t)
	m.must(startReplay(1, 8, 3))
	c := moveReplay(1, 8, 3)
	c.Delivered, c.Dropped, c.Time = 10, map[string]uint64{fsm.DroppedTooOld: 20}, 9*minute
	m.must(c)
	expect.Equal(t, "hold", m.held(), fsm.Hold{From: 1, To: 8, Samples: 20, Until: 9*minute + fsm.HoldFor.Milliseconds()})
	m.must(&fsm.ReplayOp{Op: fsm.OpGiveUp, Destination: "lts"})
	expect.Equal(t, "retained from", m.Retained().From, 9)
	expect.Equal(t, "lost against the operator's will", m.destination().Unheld, 0)
}

func TestCancelledReplayLeavesItsHolds(t *testing.T) {
	m := refusedAsTooOld(t)
	m.must(startReplay(1, 8, 3))
	m.must(&fsm.ReplayOp{Op: fsm.OpCancel, Destination: "lts"})
	expect.Equal(t, "dropped", m.destination().Dropped[fsm.DroppedReplayCancelled], 30)
	expect.Equal(t, "held", m.held().Samples, 30)
	m.refuses(fsm.ErrCursor, "has none", moveReplay(1, 8, 3))
	m.must(startReplay(2, 8, 3))
}

func TestReplayEndsBeforeItFillsTheLog(t *testing.T) {
	const batch = 32 << 10
	m := refusedAsTooOld(t)
	m.must(startReplay(1, 8, 3))
	for range 40 { // more than MaxBytes
		m.send(size(batch))
		m.pass("", minute)
	}
	expect.Equal(t, "retained from", m.Retained().From, 2)
	for range 4 { // and a third
		m.send(size(batch))
	}
	d := m.destination()
	expect.Equal(t, "dropped", d.Dropped[fsm.DroppedReplayNoRoom], 30)
	expect.Equal(t, "lost", d.Unheld, 30)
	expect.Equal(t, "retained from", m.Retained().From, d.Cursor+1)
}

func TestReplayLeavesBatchesToTheirLane(t *testing.T) {
	m := retaining(t, time.Hour, 1<<20)
	other := fsm.GroupID{Tenant: "t", Name: "g"}
	for range 2 {
		m.send()
		m.send(withoutSource, func(b *fsm.Batch) { b.Group = other })
	}
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: 6, Entries: 2, Samples: 20, Bytes: 20, Delivered: 20})
	m.must(&fsm.CursorMove{
		Destination: "lts", From: 6, To: 8, Entries: 1, Samples: 10, Bytes: 10, Delivered: 10,
		Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("t"): {1, 10, 10}},
	})
	start := startReplay(4, 8, 3)
	m.refuses(fsm.ErrCursor, `lane "t" has yet to deliver`, start)
	start.Except = map[fsm.Lane]uint64{fsm.TenantLane("t"): 6}
	m.must(start)
	r := m.destination().Replay
	expect.Equal(t, "carries", [3]bool{r.Carries(other, 6, false), r.Carries(prod, 7, false), r.Carries(other, 8, false)}, [3]bool{true, true, false})
	if _, counted := m.LogUsage()[fsm.ReplayLane.Group]; counted {
		t.Fatal("the replay counts as a tenant")
	}
}

func TestDeadLettersOfAReplay(t *testing.T) {
	m := refusedAsTooOld(t)
	letter := func(id string, index uint64) *fsm.DeadLetter {
		return &fsm.DeadLetter{ID: id, Destination: "lts", Group: prod, Index: index, Protocol: wire.V1, Samples: 4}
	}
	m.refuses(fsm.ErrCursor, "", letter("early", 5))
	m.must(startReplay(1, 8, 3))
	m.must(letter("passed", 5))
	m.must(letter("ahead", 8))
	m.FSM = restored(t, snapshotBytes(t, m.FSM))
	m.refuses(fsm.ErrInUse, "has not passed", &fsm.DeadLetterOp{Op: fsm.OpPurge, ID: "passed"})
	c := moveReplay(1, 5, 1)
	c.Delivered, c.DeadLetter = 6, 4
	m.must(c)
	m.must(&fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: "passed"})
	m.must(&fsm.ReplayOp{Op: fsm.OpCancel, Destination: "lts"})
	expect.Equal(t, "dead letters", len(m.DeadLetters()), 1)
	m.must(&fsm.DeadLetterOp{Op: fsm.OpPurge, ID: "passed"})
	expect.Equal(t, "purged", m.destination().Dropped[fsm.DroppedPurged], 4)
}

// commandOfReplays returns a command that raises the feature level, sets the retention, or starts or ends a replay.
func (w *walker) commandOfReplays() any {
	d, known := w.f.Destination(pick(w, "lts", "two"))
	from := w.f.Retained().From
	switch {
	case w.f.FeatureLevel() < fsm.Level2 && w.maybe(30):
		return &fsm.ClusterOp{FeatureLevel: fsm.Level2, Time: w.clock}
	case !known || from == 0 || w.maybe(20):
		return &fsm.Retention{
			Duration: pick(w, 0, minute, 9*minute), MaxBytes: pick[uint64](w, 2000, 1<<20, 1<<20),
			Time: w.clock + pick(w, 0, 0, fsm.HoldFor.Milliseconds()),
		}
	case w.maybe(15):
		return &fsm.ReplayOp{Op: pick(w, fsm.OpCancel, fsm.OpGiveUp), Destination: d.Name, Time: w.clock}
	case w.maybe(50):
		return w.cursor()
	}
	return &fsm.ReplayOp{
		Op: fsm.OpStart, Destination: d.Name, From: from - min(from, w.count(2)), To: d.Cursor, Time: w.clock,
		Except: map[fsm.Lane]uint64{fsm.TenantLane("t"): d.CursorOf(fsm.TenantLane("t"))}, Backlog: fsm.Backlog{w.count(4), w.count(40), w.count(90)},
	}
}

// checkRetained checks FSM-10, and that holds are on retained entries.
func (x *historyChecker) checkRetained(t *testing.T, f *fsm.FSM) {
	t.Helper()
	from := f.Retained().From
	if from < x.retainedFrom || from > 0 && from < f.Floor() {
		t.Fatalf("FSM-10: retained from %d, before from %d; the floor is %d", from, x.retainedFrom, f.Floor())
	}
	x.retainedFrom = from
	for _, d := range f.Destinations() {
		replay, running := d.ReplayCursor()
		if running && from > replay.Cursor+1 {
			t.Fatalf("FSM-10: retained from %d, a replay is at %d", from, replay.Cursor)
		}
		for _, h := range d.Holds {
			if h.From+1 < from || h.Replaying && !running {
				t.Fatalf("hold %+v, retained from %d, a replay runs: %v", h, from, running)
			}
		}
	}
}
