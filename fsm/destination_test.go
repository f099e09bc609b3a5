package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestMoreThanSixteenLanesNeedLevel4(t *testing.T) {
	m := ready(t)
	many := map[fsm.Lane]fsm.Backlog{}
	for i := range fsm.TenantsMax + 1 {
		m.send()
		many[fsm.TenantLane(fmt.Sprint(i))] = fsm.Backlog{Entries: 1}
	}
	move := &fsm.CursorMove{Destination: "lts", From: 1, To: m.index, Deferred: many}
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
	m.refuses(fsm.ErrLimit, "17 tenants", move)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level4})
	m.must(move)
	expect.Equal(t, "lanes", len(m.destination().Tenants), len(many))
	expect.Equal(t, "restored state", hashOf(restored(t, snapshotBytes(t, m.FSM))), hashOf(m.FSM))
}

func TestDestinationStartsAtItsRegistration(t *testing.T) {
	m := ready(t)
	m.send()
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "two", URL: "http://two"})
	m.send()
	if d := m.destination(); d.Cursor != 1 || d.Backlog.Entries != 2 || d.Accepted != 20 {
		t.Fatalf("first destination: %+v", d)
	}
	if d, _ := m.Destination("two"); d.Cursor != 4 || d.Backlog.Entries != 1 || d.Accepted != 10 {
		t.Fatalf("a destination starts at its own index: %+v", d)
	}
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "two", URL: "http://new"})
	m.must(&fsm.DestinationOp{Op: fsm.OpPause, Name: "two"})
	if d, _ := m.Destination("two"); d.URL != "http://new" || d.Cursor != 4 || d.Backlog.Entries != 1 || !d.Paused {
		t.Fatalf("a new URL keeps the cursor: %+v", d)
	}
	m.must(&fsm.DestinationOp{Op: fsm.OpResume, Name: "two"})
	for _, op := range []string{fsm.OpPause, fsm.OpResume, fsm.OpForget} {
		m.refuses(fsm.ErrUnknown, "want one of: lts, two", &fsm.DestinationOp{Op: op, Name: "three"})
	}
	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "two"})
	if list := m.Destinations(); len(list) != 1 || list[0].Name != "lts" || list[0].Dropped == nil {
		t.Fatalf("destinations %+v", list)
	}
	for i := range fsm.DestinationsMax - 1 {
		m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: fmt.Sprint(i)})
	}
	m.refuses(fsm.ErrLimit, "256 destinations", &fsm.DestinationOp{Op: fsm.OpRegister, Name: "more"})
}

func TestWrongCursorsAreRefused(t *testing.T) {
	m := ready(t)
	for range 3 { // 3, 4, 5
		m.send()
	}
	for _, test := range []struct {
		name string
		want error
		fsm.CursorMove
	}{
		{"from elsewhere", fsm.ErrCursor, fsm.CursorMove{From: 2, To: 3}},
		{"nowhere", fsm.ErrCursor, fsm.CursorMove{From: 1, To: 1}},
		{"backwards", fsm.ErrCursor, fsm.CursorMove{From: 1, To: 0}},
		{"to itself", fsm.ErrCursor, fsm.CursorMove{From: 1, To: m.index + 4}},
		{"ahead of the log", fsm.ErrCursor, fsm.CursorMove{From: 1, To: 1 << 40}},
		{"too many entries", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Entries: 4}},
		{"too many samples", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Samples: 31, Delivered: 31}},
		{"too many bytes", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Bytes: 31}},
		{"one sample lost", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Samples: 10, Delivered: 9}},
		{"one sample won", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Samples: 10, Delivered: 11}},
		{"overflow", fsm.ErrUnbalanced, fsm.CursorMove{From: 1, To: 3, Samples: 10, Delivered: 11, DeadLetter: 1<<64 - 1}},
	} {
		t.Log(test.name)
		test.Destination = "lts"
		m.refuses(test.want, "", &test.CursorMove)
	}
	m.refuses(fsm.ErrUnknown, "want one of: lts", &fsm.CursorMove{Destination: "x"})

	c := fsm.CursorMove{Destination: "lts", From: 1, To: 4, Entries: 2, Samples: 20, Bytes: 20, Delivered: 10, DeadLetter: 3,
		Dropped: map[string]uint64{"relabel": 2, "too_old": 4, "full": 1, "none": 0}}
	m.must(&c)
	d := m.destination()
	if d.Cursor != 4 || d.Backlog != (fsm.Backlog{1, 10, 10}) || d.Delivered != 10 || d.DeadLetter != 3 ||
		d.Dropped["relabel"] != 2 || d.Dropped["too_old"] != 4 || d.Dropped["full"] != 1 || len(d.Dropped) != 3 {
		t.Fatalf("destination %+v", d)
	}
	m.refuses(fsm.ErrCursor, "at 4", &c)
}

func letterAt(id string, index uint64, samples uint64) *fsm.DeadLetter {
	return &fsm.DeadLetter{ID: id, Destination: "lts", Group: prod, Source: "a", Index: index, Protocol: wire.V1, Samples: samples,
		Status: 400, Answer: "no", Body: []byte(id + "-body")}
}

// A tenant that the destination refuses has a cursor of its own until it has caught up. Until then the log keeps its batches.
func TestRefusedTenantHasItsOwnCursor(t *testing.T) {
	m := ready(t)
	m.send()
	m.send()
	m.send() // entries 3 to 5, of 10 samples and bytes each
	one, two := fsm.Backlog{1, 10, 10}, fsm.Backlog{2, 20, 20}
	m.refuses(fsm.ErrUnbalanced, "out of a backlog",
		&fsm.CursorMove{Destination: "lts", From: 1, To: 4, Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("t"): {}}})
	m.refuses(fsm.ErrUnbalanced, "out of a backlog", &fsm.CursorMove{Destination: "lts", From: 1, To: 5,
		Entries: 2, Samples: 20, Bytes: 20, Delivered: 20, Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("t"): two}})
	m.refuses(fsm.ErrCursor, "tenant \"t\" has none", &fsm.CursorMove{Destination: "lts", Lane: fsm.TenantLane("t"), From: 1, To: 4})
	many := map[fsm.Lane]fsm.Backlog{}
	for i := range fsm.TenantsMax + 1 {
		many[fsm.TenantLane(fmt.Sprint(i))] = fsm.Backlog{Entries: 1}
	}
	for i := range int64(fsm.TenantsMax) {
		m.send(at(i * time.Hour.Milliseconds())) // the margin moves on, so only cursors hold the floor
	}
	m.refuses(fsm.ErrLimit, "17 tenants", &fsm.CursorMove{Destination: "lts", From: 1, To: 5, Deferred: many})

	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: 5, Entries: 1, Samples: 10, Bytes: 10, Delivered: 10,
		Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("t"): two}})
	d := m.destination()
	if d.Cursor != 5 || d.CursorOf(fsm.TenantLane("t")) != 1 || d.CursorOf(fsm.TenantLane("u")) != 5 || d.Tenants[fsm.TenantLane("t")].Backlog != two || m.Floor() != 2 {
		t.Fatalf("floor %d, %+v", m.Floor(), d)
	}
	m.refuses(fsm.ErrCursor, "at most 5", &fsm.CursorMove{Destination: "lts", Lane: fsm.TenantLane("t"), From: 1, To: 6})
	m.refuses(fsm.ErrUnbalanced, "is left of the backlog",
		&fsm.CursorMove{Destination: "lts", Lane: fsm.TenantLane("t"), From: 1, To: 5, Entries: 1, Samples: 10, Bytes: 10, Delivered: 10})
	m.must(&fsm.CursorMove{Destination: "lts", Lane: fsm.TenantLane("t"), From: 1, To: 4, Entries: 1, Samples: 10, Bytes: 10, Delivered: 10})
	if d = m.destination(); d.CursorOf(fsm.TenantLane("t")) != 4 || d.Tenants[fsm.TenantLane("t")].Backlog != one || m.Floor() != 5 {
		t.Fatalf("floor %d, %+v", m.Floor(), d)
	}
	m.must(&fsm.CursorMove{Destination: "lts", Lane: fsm.TenantLane("t"), From: 4, To: 5, Entries: 1, Samples: 10, Bytes: 10, Delivered: 10})
	if d = m.destination(); len(d.Tenants) != 0 || d.Delivered != 30 || m.Floor() != 6 {
		t.Fatalf("floor %d, %+v", m.Floor(), d)
	}
}

// withDeadLetters returns a machine with the dead letters x (4 samples) and y (1 sample) of batch 3, and batch 4 in the backlog.
func withDeadLetters(t testing.TB) *machine {
	m := ready(t)
	m.send()
	m.send()
	m.must(letterAt("x", 3, 4))
	m.must(letterAt("x", 3, 4)) // the next leader was refused as well
	m.must(letterAt("y", 3, 1))
	m.must(&fsm.CursorMove{Destination: "lts", From: 1, To: 3, Entries: 1, Samples: 10, Bytes: 10, Delivered: 5, DeadLetter: 5})
	return m
}

// checkLetters checks the dead letters, and where the samples of the destination are.
func (m *machine) checkLetters(want string) {
	m.t.Helper()
	var ids []string
	for _, l := range m.DeadLetters() {
		ids = append(ids, l.ID)
	}
	d := m.destination()
	got := fmt.Sprintf("letters %v of %d bytes: %d dead, %d waiting, %d delivered, dropped %v",
		ids, m.DeadLetterBytes()-int64(len(ids))*fsm.LetterOverhead, d.DeadLetter, d.Backlog.Samples, d.Delivered, d.Dropped)
	if got != want {
		m.t.Fatalf("got  %s\nwant %s", got, want)
	}
}

func TestDeadLetterCommandsKeepCounters(t *testing.T) {
	m := withDeadLetters(t)
	m.checkLetters("letters [x y] of 12 bytes: 5 dead, 10 waiting, 5 delivered, dropped map[]")
	if l := m.DeadLetters()[0]; string(l.Body) != "x-body" || l.Answer != "no" {
		t.Fatalf("letter %+v", l)
	}
	m.refuses(fsm.ErrCursor, "at 3", letterAt("z", 3, 1)) // passed already: no cursor would ever count it
	m.refuses(fsm.ErrCursor, "at 3", letterAt("z", 1<<40, 1))
	m.refuses(fsm.ErrUnknown, `destination "x"`, &fsm.DeadLetter{ID: "z", Destination: "x", Index: 4, Protocol: 1})
	m.refuses(fsm.ErrUnknown, "want one of: x, y", &fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "z"})
	m.refuses(fsm.ErrUnknown, "not being retried",
		&fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: "x"}, &fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "x"})

	for range 2 {
		m.must(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "x"})
		m.checkLetters("letters [x y] of 12 bytes: 1 dead, 14 waiting, 5 delivered, dropped map[]")
	}
	if r := m.DeadLettersToRetry("lts"); len(r) != 1 || r[0].ID != "x" || len(m.DeadLettersToRetry("other")) != 0 {
		t.Fatalf("retrying %+v", r)
	}
	m.must(&fsm.DeadLetterOp{Op: fsm.OpRefused, ID: "x", Status: 422, Answer: "still no"})
	m.checkLetters("letters [x y] of 12 bytes: 5 dead, 10 waiting, 5 delivered, dropped map[]")
	if l := m.DeadLetters()[0]; l.Status != 422 || l.Answer != "still no" || l.Retrying {
		t.Fatalf("letter %+v", l)
	}
	m.must(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "x"})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpDelivered, ID: "x"})
	m.checkLetters("letters [y] of 6 bytes: 1 dead, 10 waiting, 9 delivered, dropped map[]")
	m.must(&fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "y"})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpPurge, ID: "y"}) // gives up what was on its way
	m.checkLetters("letters [] of 0 bytes: 0 dead, 10 waiting, 9 delivered, dropped map[purged:1]")
}

// The samples of a dead letter that no cursor has passed are not counted yet. So no command may move them to another counter.
func TestPurgeLeavesUncountedLetters(t *testing.T) {
	m := withDeadLetters(t)
	m.must(letterAt("z", 4, 7))
	m.refuses(fsm.ErrInUse, "not passed entry 4", &fsm.DeadLetterOp{Op: fsm.OpRetry, ID: "z"}, &fsm.DeadLetterOp{Op: fsm.OpPurge, ID: "z"})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpPurge})
	m.checkLetters("letters [z] of 6 bytes: 0 dead, 10 waiting, 5 delivered, dropped map[purged:5]")
}

// OpTrim drops the oldest dead letters whose samples are counted. OpDiscard removes only dead letters whose samples are not.
func TestTrimRemovesOldestCountedLetters(t *testing.T) {
	m := withDeadLetters(t)
	young := letterAt("a", 4, 7)
	young.Time = 1
	m.must(young)
	m.must(&fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: "x"}) // is counted
	m.must(&fsm.DeadLetterOp{Op: fsm.OpTrim, Bytes: 13 + 2*fsm.LetterOverhead})
	m.checkLetters("letters [y a] of 12 bytes: 1 dead, 10 waiting, 5 delivered, dropped map[dead_letters_full:4]")
	m.must(&fsm.DeadLetterOp{Op: fsm.OpTrim})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpDiscard, ID: "a"})
	m.checkLetters("letters [] of 0 bytes: 0 dead, 10 waiting, 5 delivered, dropped map[dead_letters_full:5]")
}

// The group with most dead letters loses its own first, even if those of other groups are older.
func TestTrimRemovesLettersOfLargestGroup(t *testing.T) {
	m := withDeadLetters(t)
	for i := range 5 {
		l := letterAt(fmt.Sprint(i), 4, 1)
		l.Group, l.Time = fsm.GroupID{Name: "flood"}, int64(i+1)
		m.must(l)
	}
	m.must(&fsm.CursorMove{Destination: "lts", From: 3, To: 4, Entries: 1, Samples: 10, Bytes: 10, Delivered: 5, DeadLetter: 5})
	m.must(&fsm.DeadLetterOp{Op: fsm.OpTrim, Bytes: 24 + 4*fsm.LetterOverhead})
	m.checkLetters("letters [x y 3 4] of 24 bytes: 7 dead, 0 waiting, 10 delivered, dropped map[dead_letters_full:3]")
}

// A leader stored a dead letter and died before it moved the cursor. The next leader delivered the samples after all. So the dead letter is
// there, but its samples are counted as delivered.
func TestLetterOfDeliveredSamplesCountsNothing(t *testing.T) {
	for _, ops := range [][]string{{fsm.OpPurge}, {fsm.OpRetry, fsm.OpDelivered}} {
		m := ready(t)
		m.send()
		m.must(letterAt("x", 3, 4))
		m.must(allDelivered(m.destination(), 3))
		for _, op := range ops {
			m.must(&fsm.DeadLetterOp{Op: op, ID: "x"})
		}
		m.checkLetters("letters [] of 0 bytes: 0 dead, 0 waiting, 10 delivered, dropped map[]")
	}
}

func TestForgetDestinationDropsItsLetters(t *testing.T) {
	m := withDeadLetters(t)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "two"})
	two := letterAt("other", m.index+1, 1)
	two.Destination = "two"
	m.send()
	m.must(two)
	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "lts"})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	m.checkLetters("letters [other] of 10 bytes: 0 dead, 0 waiting, 0 delivered, dropped map[]")
}

func TestFloorFollowsTheLowestCursor(t *testing.T) {
	m := newMachine(t)
	want := func(floor uint64) {
		t.Helper()
		expect.Equal(t, fmt.Sprint("floor at entry ", m.index), m.Floor(), floor)
	}
	want(1) // no destination yet: everything is kept
	m.must(&fsm.ClusterOp{FeatureLevel: 1})
	want(1)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	want(3)
	m.must(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst})
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "two"})
	m.send(at(1000)) // 5
	m.send(at(1000 + (120 * time.Second).Milliseconds()))
	pass := func(name string, from, to uint64, entries uint64) {
		t.Helper()
		m.must(&fsm.CursorMove{Destination: name, From: from, To: to,
			Entries: entries, Samples: 10 * entries, Bytes: 10 * entries, Delivered: 10 * entries})
	}
	want(3)
	pass("two", 4, 6, 2)
	want(3)
	pass("lts", 2, 5, 1)
	want(5)                                               // the margin and its slack begin with entry 5
	m.send(at(1000 + (240 * time.Second).Milliseconds())) // 9
	want(6)                                               // entry 6 is 120 s old, entry 5 is the past
	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "lts"})
	want(6)
	pass("two", 6, 9, 1)
	want(6)
	m.must(&fsm.DestinationOp{Op: fsm.OpForget, Name: "two"})
	want(6)
	m.send(at(1000 + (1000 * time.Second).Milliseconds())) // 13, refused
	want(9)                                                // the last one before the margin begins
	m.send(at(1000 + (2000 * time.Second).Milliseconds())) // 14, refused
	want(10)                                               // FSM-6: where the last cursor was
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "three"})
	want(13)
}

func TestFloorKeepsTheMargin(t *testing.T) {
	tests := []struct {
		name    string
		options fsm.Options
		step    time.Duration // between batches
		bytes   int           // of a body
		kept    int           // batches at or above the floor, of 1000
	}{
		{"default margin, 90 s and 30 s of slack", fsm.Options{}, time.Second, 10, 121},
		{"longer margin", fsm.Options{Margin: 5 * time.Minute}, time.Second, 10, 331},
		{"more margin than is remembered", fsm.Options{Margin: time.Hour}, time.Second, 10, 931},
		{"rare batches", fsm.Options{}, time.Minute, 10, 3},
		{"margin in bytes", fsm.Options{MarginBytes: 32 << 20}, 100 * time.Millisecond, 128 << 10, 255},
		{"everything", fsm.Options{}, time.Millisecond, 10, 1000},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			m := &machine{FSM: fsm.New(test.options), t: t}
			m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
			var floor uint64
			for i := range 1000 {
				m.send(withoutSource, at(int64(i)*test.step.Milliseconds()), size(test.bytes))
				m.must(allDelivered(m.destination(), m.index))
				if m.Floor() < floor {
					t.Fatalf("FSM-6: floor went from %d to %d", floor, m.Floor())
				}
				floor = m.Floor()
			}
			// Every batch is followed by its cursor.
			last := m.index - 1
			kept := int(last-floor)/2 + 1
			if slack := 9; kept > test.kept || kept < test.kept-slack {
				t.Fatalf("%d batches are kept, want %d or up to %d less", kept, test.kept, slack)
			}
		})
	}
}

// FSM-8: the state remembers the times of batches only for the largest margin. After that time its snapshot hardly grows.
func TestTimesOfBatchesAreBounded(t *testing.T) {
	m := ready(t)
	sizeAfter := func(seconds int) int {
		for range seconds {
			m.send(withID(fsm.RequestID{}), at(int64(m.index)*1000))
		}
		return len(snapshotBytes(t, m.FSM))
	}
	if early, late := sizeAfter(1000), sizeAfter(3000); late > early*3/2 {
		t.Fatalf("the snapshot grew from %d to %d bytes", early, late)
	}
}

// FSM-6: a smaller margin lets the log delete entries, and a larger margin later does not move the floor back.
func TestSmallerMarginReleasesTheLog(t *testing.T) {
	m := &machine{FSM: fsm.New(fsm.Options{MarginBytes: 32 << 20}), t: t}
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	deliver := func(batches int) {
		for range batches {
			m.send(withoutSource, at(1000), size(128<<10))
			m.must(allDelivered(m.destination(), m.index))
		}
	}
	deliver(300)
	before := m.Floor()
	m.SetMargin(0, 4<<20)
	small := m.Floor()
	if kept := int(m.index-small) / 2; small <= before || kept > 33 {
		t.Errorf("the floor went from %d to %d: %d batches are kept", before, small, kept)
	}
	m.SetMargin(0, 32<<20)
	if floor, start := m.Floor(), m.MarginStart(); floor != small || start < small {
		t.Errorf("the floor went from %d to %d, cutoffs would be built from %d on", small, floor, start)
	}
	deliver(300)
	if floor := m.Floor(); floor <= small || int(m.index-floor)/2 < 240 {
		t.Errorf("the floor went from %d to %d, at index %d", small, floor, m.index)
	}
}

// FSM-5: NotAccepted knows a batch as long as a destination or a switchover may read it, and no longer.
func TestRejectedBatchesAreKnownAboveFloor(t *testing.T) {
	m := ready(t)
	refused := map[uint64]bool{}
	minute := time.Minute.Milliseconds()
	for i := range int64(300) {
		expect.Equal(t, "verdict", m.send(from("b"), at(i*minute)), fsm.NotCurrent)
		refused[m.index] = true
		m.send(at(i * minute))
	}
	remembered := func() (n int) {
		t.Helper()
		for index := range m.index + 1 {
			if index >= m.Floor() {
				expect.Equal(t, fmt.Sprintf("entry %d: not accepted", index), m.NotAccepted(index), refused[index])
			}
			if m.NotAccepted(index) {
				n++
			}
		}
		return n
	}
	expect.Equal(t, "batches that are remembered above the cursor", remembered(), 300)
	m.must(allDelivered(m.destination(), m.index))
	if n := remembered(); n < 15 || n > 20 {
		t.Fatalf("%d refused are remembered, want those of the last quarter of an hour, which a switchover may need", n)
	}
}
