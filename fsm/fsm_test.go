package fsm_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func from(name string) func(*fsm.Batch)        { return func(b *fsm.Batch) { b.Source = name } }
func epoch(n uint64) func(*fsm.Batch)          { return func(b *fsm.Batch) { b.Epoch = n } }
func withID(id fsm.RequestID) func(*fsm.Batch) { return func(b *fsm.Batch) { b.RequestID = id } }
func withoutSource(b *fsm.Batch)               { b.Flags = fsm.FlagWithoutSource }
func part(k, n uint32) func(*fsm.Batch)        { return func(b *fsm.Batch) { b.Part, b.Parts = k, n } }
func at(ms int64) func(*fsm.Batch)             { return func(b *fsm.Batch) { b.Time = ms } }
func samplesTo(ms int64) func(*fsm.Batch)      { return func(b *fsm.Batch) { b.Counts.MaxTime = ms } }
func size(n int) func(*fsm.Batch)              { return func(b *fsm.Batch) { b.Body = make([]byte, n) } }

func TestBatchesOfCurrentSourceAreAccepted(t *testing.T) {
	m := newMachine(t)
	expect.Equal(t, "without a destination", m.send(), fsm.NoDestination)
	expect.Equal(t, "advice without a destination", m.PredictVerdict(*m.batch()), fsm.NoDestination)
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	expect.Equal(t, "of an unknown group", m.send(), fsm.NotCurrent)
	m.must(&fsm.Switchover{Group: prod, To: "a", Reason: fsm.ReasonFirst})
	tests := []struct {
		name   string
		change func(*fsm.Batch)
		want   fsm.Verdict
	}{
		{"current", func(*fsm.Batch) {}, fsm.Accepted},
		{"standby", from("b"), fsm.NotCurrent},
		{"old epoch", epoch(0), fsm.NotCurrent},
		{"coming epoch", epoch(2), fsm.NotCurrent},
		{"without source", func(b *fsm.Batch) { b.Source, b.Epoch, b.Flags = "host", 0, fsm.FlagWithoutSource }, fsm.Accepted},
		{"backfill, of the current", func(b *fsm.Batch) { b.Flags = fsm.FlagBackfill }, fsm.Accepted},
		{"backfill, of a standby", func(b *fsm.Batch) { b.Flags, b.Source = fsm.FlagBackfill, "b" }, fsm.NotCurrent},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			b := m.batch(test.change)
			expect.Equal(t, "advice", m.PredictVerdict(*b), test.want)
			expect.Equal(t, "verdict", m.apply(b), any(test.want))
			expect.Equal(t, "remembered as not accepted", m.NotAccepted(m.index), test.want != fsm.Accepted)
			if v := m.PredictVerdict(*b); test.want == fsm.Accepted && v != fsm.Duplicate {
				t.Fatalf("advice for the second copy: %d", v)
			}
		})
	}
}

func TestRepeatedPartsAreDuplicates(t *testing.T) {
	m := ready(t)
	id := m.next()
	for _, s := range []struct {
		name     string
		change   []func(*fsm.Batch)
		want     fsm.Verdict
		complete bool
	}{
		{"first part", []func(*fsm.Batch){part(1, 3)}, fsm.Accepted, false},
		{"first part again", []func(*fsm.Batch){part(1, 3)}, fsm.Duplicate, false},
		{"last part", []func(*fsm.Batch){part(3, 3)}, fsm.Accepted, false},
		{"of a standby", []func(*fsm.Batch){part(2, 3), from("b")}, fsm.NotCurrent, false},
		{"middle part", []func(*fsm.Batch){part(2, 3)}, fsm.Accepted, true},
		{"any part again", []func(*fsm.Batch){part(3, 3)}, fsm.Duplicate, true},
		{"again, no longer current", []func(*fsm.Batch){part(1, 3), epoch(9)}, fsm.Duplicate, true},
	} {
		expect.Equal(t, s.name, m.send(append(s.change, withID(id))...), s.want)
		expect.Equal(t, s.name+", advice: all parts are known",
			m.PredictVerdict(*m.batch(withID(id), part(1, 3))) == fsm.Duplicate, s.complete)
	}
	b := m.group().Samples
	if b.Received != 60 || b.Accepted != 30 || b.Duplicate != 30 {
		t.Fatalf("counters: %+v", b)
	}
	if d := m.destination(); d.Accepted != 30 || d.Backlog != (fsm.Backlog{3, 30, 30}) {
		t.Fatalf("destination: %+v", d)
	}
	for range 2 {
		expect.Equal(t, "without an id", m.send(withID(fsm.RequestID{})), fsm.Accepted)
	}
}

// The latest batches are remembered, also by a node that starts from a snapshot.
func TestRequestMemoryIsBounded(t *testing.T) {
	m := ready(t)
	first, second := m.next(), m.next()
	want := func(id fsm.RequestID, v fsm.Verdict) {
		t.Helper()
		expect.Equal(t, "verdict", m.send(withID(id)), v)
	}
	want(first, fsm.Accepted)
	want(second, fsm.Accepted)
	for range fsm.RequestsMax - 2 {
		m.send()
	}
	want(first, fsm.Duplicate)
	m.send()
	m.FSM = restored(t, snapshotBytes(t, m.FSM)) // the ring goes on where it was
	want(second, fsm.Duplicate)
	want(first, fsm.Accepted)
	want(second, fsm.Accepted)
	remembered := 0
	for ids := serial(0); ids < m.serial; {
		if m.PredictVerdict(fsm.Batch{RequestID: ids.next(), Parts: 1}) == fsm.Duplicate {
			remembered++
		}
	}
	expect.Equal(t, "batches that are remembered", remembered, fsm.RequestsMax)
	restored(t, snapshotBytes(t, m.FSM)) // fails if the snapshot has more batches
}

func TestNewestAcceptedIgnoresFutureTimes(t *testing.T) {
	m := ready(t)
	steps := []struct {
		name   string
		change []func(*fsm.Batch)
		want   int64
		newest int64
	}{
		{"first", nil, 1000, 1000},
		{"older", []func(*fsm.Batch){samplesTo(900)}, 1000, 1000},
		{"newer", []func(*fsm.Batch){samplesTo(1100)}, 1100, 1100},
		{"60 s ahead", []func(*fsm.Batch){samplesTo(61_000)}, 61_000, 61_000},
		{"60.001 s ahead", []func(*fsm.Batch){samplesTo(61_001)}, 61_000, 61_000},
		{"without source", []func(*fsm.Batch){samplesTo(61_001), at(61_001), withoutSource}, 61_000, 61_001},
		{"no samples", []func(*fsm.Batch){samplesTo(70_000), at(70_000),
			func(b *fsm.Batch) { b.Counts.Floats, b.Counts.Histograms = 0, 0 }}, 61_000, 61_001},
		{"one series far ahead", []func(*fsm.Batch){samplesTo(math.MaxInt64), at(61_001), func(b *fsm.Batch) { b.Counts.MinTime = 61_500 }},
			61_500, 61_500},
		{"all far ahead", []func(*fsm.Batch){samplesTo(math.MaxInt64), at(61_001), func(b *fsm.Batch) { b.Counts.MinTime = 200_000 }},
			61_500, 61_500},
	}
	for _, s := range steps {
		expect.Equal(t, s.name, m.send(s.change...), fsm.Accepted)
		g := m.group()
		if g.NewestAccepted != s.want || g.Sources[0].Newest != s.newest {
			t.Fatalf("%s: newest of the group %d, newest %d; want %d, %d", s.name, g.NewestAccepted, g.Sources[0].Newest, s.want, s.newest)
		}
	}
}

func TestSwitchoverNeedsPresentEpoch(t *testing.T) {
	m := ready(t)
	m.send() // up to 1000
	switchTo := func(from uint64, to, reason string) {
		t.Helper()
		m.must(&fsm.Switchover{Group: prod, FromEpoch: from, To: to, Reason: reason, Time: int64(from)})
	}
	m.refuses(fsm.ErrEpoch, "", &fsm.Switchover{Group: prod, FromEpoch: 0, To: "b", Reason: fsm.ReasonFirst})
	m.refuses(fsm.ErrEpoch, "", &fsm.Switchover{Group: prod, FromEpoch: 2, To: "b", Reason: fsm.ReasonSilence})
	m.refuses(fsm.ErrEpoch, "", &fsm.Switchover{Group: prod, FromEpoch: 1, To: "a", Reason: fsm.ReasonSilence})
	m.refuses(fsm.ErrEpoch, "0, not 1", &fsm.Switchover{Group: fsm.GroupID{Name: "new"}, FromEpoch: 1, To: "b", Reason: fsm.ReasonFirst})
	switchTo(1, "b", fsm.ReasonSilence)
	if s, e, ok := m.Current(prod); s != "b" || e != 2 || !ok {
		t.Fatalf("current is %q in epoch %d", s, e)
	}
	m.must(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "b"})
	m.refuses(fsm.ErrOverruled, "", &fsm.Switchover{Group: prod, FromEpoch: 2, To: "a", Reason: fsm.ReasonSilence})
	m.refuses(fsm.ErrOverruled, "", &fsm.Switchover{Group: prod, FromEpoch: 2, To: "a", Reason: fsm.ReasonPromote})
	m.must(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "a"})
	switchTo(2, "a", fsm.ReasonPin)
	m.must(&fsm.SourceOp{Op: fsm.OpUnpin, Group: prod})
	m.must(&fsm.SourceOp{Op: fsm.OpUnpin, Group: prod})

	// A promotion survives changes that crossed it, and ends when silence or another command makes another source current.
	m.must(&fsm.SourceOp{Op: fsm.OpPromote, Group: prod, Source: "a"})
	m.refuses(fsm.ErrOverruled, "", &fsm.Switchover{Group: prod, FromEpoch: 3, To: "b", Reason: fsm.ReasonWeight})
	m.refuses(fsm.ErrOverruled, "", &fsm.Switchover{Group: prod, FromEpoch: 3, To: "b", Reason: fsm.ReasonLag})
	m.must(&fsm.SourceOp{Op: fsm.OpPromote, Group: prod, Source: "b"})
	switchTo(3, "c", fsm.ReasonWeight)
	expect.Equal(t, "promoted, after a weight that crossed the promotion", m.group().Promoted, "b")
	switchTo(4, "b", fsm.ReasonPromote)
	expect.Equal(t, "promoted", m.group().Promoted, "b")
	switchTo(5, "a", fsm.ReasonSilence)
	expect.Equal(t, "promoted, after a silence", m.group().Promoted, "")

	history := m.group().History
	var switchovers []string
	for i, c := range history {
		switchovers = append(switchovers, c.From+">"+c.To+" "+c.Reason)
		expect.Equal(t, "epoch", c.Epoch, uint64(i+1))
	}
	want := []string{">a first", "a>b silence", "b>a pin", "a>c weight", "c>b promote", "b>a silence"}
	if !slices.Equal(switchovers, want) || history[5].Boundary != 1000 || history[5].At != 5 {
		t.Fatalf("history %q, last %+v", switchovers, history[5])
	}
}

func TestHistoryIsBounded(t *testing.T) {
	m := ready(t)
	for i := uint64(1); i <= fsm.HistoryMax+5; i++ {
		m.must(&fsm.Switchover{Group: prod, FromEpoch: i, To: string(rune('a' + i%2)), Reason: fsm.ReasonSilence})
	}
	h := m.group().History
	if len(h) != fsm.HistoryMax || h[0].Epoch != 7 || h[fsm.HistoryMax-1].Epoch != fsm.HistoryMax+6 {
		t.Fatalf("%d changes from epoch %d to %d", len(h), h[0].Epoch, h[len(h)-1].Epoch)
	}
}

func TestSourceCommandsCheckNames(t *testing.T) {
	m := ready(t)
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence})
	m.refuses(fsm.ErrUnknown, "want one of: prod", &fsm.SourceOp{Op: fsm.OpPin, Group: fsm.GroupID{Name: "prd"}, Source: "a"})
	m.refuses(fsm.ErrUnknown, "want one of: prod", &fsm.SourceOp{Op: fsm.OpUnpin, Group: fsm.GroupID{Name: "prd"}})
	m.refuses(fsm.ErrUnknown, `tenant "t": there are none yet`,
		&fsm.SourceOp{Op: fsm.OpPin, Group: fsm.GroupID{Tenant: "t", Name: "prod"}, Source: "a"})
	for i := range 25 {
		m.send(withoutSource, func(b *fsm.Batch) { b.Group = fsm.GroupID{Tenant: "big", Name: fmt.Sprintf("g%02d", i)} })
	}
	m.refuses(fsm.ErrUnknown, "g18, g19 and 5 more", &fsm.SourceOp{Op: fsm.OpUnpin, Group: fsm.GroupID{Tenant: "big", Name: "x"}})
	for _, op := range []string{fsm.OpPin, fsm.OpPromote, fsm.OpWeight, fsm.OpForget} {
		m.refuses(fsm.ErrUnknown, "want one of: a, b", &fsm.SourceOp{Op: op, Group: prod, Source: "x"})
	}
	m.refuses(fsm.ErrInUse, "current", &fsm.SourceOp{Op: fsm.OpForget, Group: prod, Source: "b"})
	m.must(&fsm.SourceOp{Op: fsm.OpPin, Group: prod, Source: "a"})
	m.refuses(fsm.ErrInUse, "unpin", &fsm.SourceOp{Op: fsm.OpForget, Group: prod, Source: "a"})
	m.refuses(fsm.ErrOverruled, "unpin", &fsm.SourceOp{Op: fsm.OpPromote, Group: prod, Source: "b"})
	m.must(&fsm.SourceOp{Op: fsm.OpPromote, Group: prod, Source: "a"})
	m.must(&fsm.SourceOp{Op: fsm.OpUnpin, Group: prod})
	m.must(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: "a", Weight: 9})
	expect.Equal(t, "weight", *m.group().Sources[0].AdminWeight, 9)
	m.must(&fsm.SourceOp{Op: fsm.OpForget, Group: prod, Source: "a"})
	if g := m.group(); len(g.Sources) != 1 || g.Promoted != "" {
		t.Fatalf("group %+v", g)
	}
	m.must(&fsm.Counters{Origin: "x", Seq: 1,
		Groups: []fsm.GroupCounters{{Group: prod, Standby: map[string]fsm.StandbyCounters{"c": {Requests: 1, Buffered: 1}}}}})
	m.refuses(fsm.ErrInUse, "standby buffer", &fsm.SourceOp{Op: fsm.OpForget, Group: prod, Source: "c"})
}

// A new source pushes out an old one in a full group, but not the current source, nor one that an operator has named.
func TestSourcesAreBounded(t *testing.T) {
	m := ready(t)
	standbys := map[string]fsm.StandbyCounters{"buffered": {Requests: 1, Buffered: 1}, "bytes": {BufferedBytes: 1}}
	m.must(&fsm.Counters{Origin: "x", Seq: 1, Groups: []fsm.GroupCounters{{Group: prod, Standby: standbys}}})
	for i := range 2 * fsm.SourcesMax {
		name := fmt.Sprintf("pod-%03d", i)
		expect.Equal(t, name, m.send(from(name), withoutSource, samplesTo(int64(i))), fsm.Accepted)
		if i == 0 {
			m.must(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: name, Weight: 1})
		}
	}
	names := map[string]bool{}
	for _, s := range m.group().Sources {
		names[s.Name] = true
	}
	for _, name := range []string{"a", "buffered", "bytes", "pod-000", "pod-511"} {
		if !names[name] {
			t.Fatalf("%s is gone", name)
		}
	}
	if len(names) != fsm.SourcesMax || names["pod-001"] {
		t.Fatalf("%d sources, oldest there: %v", len(names), names["pod-001"])
	}
}

func TestCountersAreAddedOnce(t *testing.T) {
	m := ready(t)
	delta := func(origin string, seq uint64, g ...fsm.GroupCounters) *fsm.Counters {
		for i := range g {
			if g[i].Group == (fsm.GroupID{}) {
				g[i].Group = prod
			}
		}
		return &fsm.Counters{Origin: origin, Seq: seq, Groups: g, Time: 5}
	}
	whole := fsm.GroupCounters{
		Received: map[string]uint64{"a": 5, "b": 1}, Deduplicated: 1, Duplicate: 2, Rejected: map[string]uint64{"empty_name": 2, "bad_histogram": 1},
		Standby:     map[string]fsm.StandbyCounters{"b": {Requests: 3, Buffered: 2, BufferedBytes: 20, Discarded: 1}},
		Switchovers: []fsm.SwitchoverCounters{{Epoch: 1, Backfilled: 2, Deduplicated: 3, LargestGap: 4}, {Epoch: 9, Deduplicated: 1}},
	}
	m.must(delta("n1/1", 1, whole))
	m.must(delta("n1/1", 1, whole)) // a repetition
	fine := fsm.GroupCounters{Group: fsm.GroupID{Name: "fine"}, Received: map[string]uint64{"a": 1}, Duplicate: 1}
	for i, g := range []fsm.GroupCounters{
		{Received: map[string]uint64{"a": 1}},
		{Deduplicated: 1},
		{Received: map[string]uint64{"a": 1<<64 - 1, "b": 1}},
		{Standby: map[string]fsm.StandbyCounters{"b": {Requests: 1}}},
		{Standby: map[string]fsm.StandbyCounters{"b": {Buffered: -3, Discarded: 3}}},
		{Standby: map[string]fsm.StandbyCounters{"b": {BufferedBytes: -21}}},
		{Standby: map[string]fsm.StandbyCounters{"a": {Buffered: -1, Backfilled: 1}}},
		fine, // twice
	} {
		if err, _ := m.apply(delta("n1/1", uint64(2+i), fine, g)).(error); !errors.Is(err, fsm.ErrUnbalanced) {
			t.Fatalf("%+v: %v", g, err)
		}
	}
	if _, ok := m.Group(fsm.GroupID{Name: "fine"}); ok {
		t.Fatal("half of a refused delta was counted")
	}
	// A new leader discards requests that an earlier leader buffered, and numbers its own Counters from 1.
	m.must(delta("n2/2", 1,
		fsm.GroupCounters{Standby: map[string]fsm.StandbyCounters{"b": {Buffered: -2, BufferedBytes: -20, Backfilled: 2}}}))
	g := m.group()
	if g.Samples.Received != 6 || g.Samples.Deduplicated != 1 || g.Samples.Duplicate != 2 || g.Samples.Rejected["empty_name"] != 2 || g.Sources[1].Received != 1 {
		t.Fatalf("counters %+v", g.Samples)
	}
	if want := (fsm.StandbyCounters{Requests: 3, Discarded: 1, Backfilled: 2}); g.Standby != want || g.Sources[1].Standby != want {
		t.Fatalf("standby %+v, of the source %+v", g.Standby, g.Sources[1].Standby)
	}
	if h := g.History[0]; h.Backfilled != 2 || h.Deduplicated != 3 || h.LargestGap != 4 {
		t.Fatalf("history %+v", h)
	}
	for i := range fsm.OriginsMax + 1 {
		m.must(delta(fmt.Sprintf("n%d", i), 1))
	}
	for i := fsm.OriginsMax; i >= 0; i-- { // only the oldest of these leaders is forgotten
		m.must(delta(fmt.Sprintf("n%d", i), 1, fine))
		_, counted := m.Group(fine.Group)
		expect.Equal(t, fmt.Sprintf("a repetition of n%d is counted", i), counted, i == 0)
	}
}

func TestFeatureLevelNeverFalls(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.ClusterOp{FeatureLevel: 1})
	m.must(&fsm.ClusterOp{FeatureLevel: 0})
	expect.Equal(t, "feature level", m.FeatureLevel(), 1)
}

// FSM-9: an entry that cannot be decoded changes nothing and is reported once. Nothing is applied after it.
func TestUnknownEntryStopsTheNode(t *testing.T) {
	level, _ := fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.FeatureLevel + 1})
	tests := map[string][]byte{
		"version":       {fsm.Version + 1, byte(fsm.KindBatch)},
		"kind":          {fsm.Version, 200},
		"batch":         {fsm.Version, byte(fsm.KindBatch), 1},
		"command":       {fsm.Version, byte(fsm.KindSwitchover), '{'},
		"feature level": level,
	}
	for name, entry := range tests {
		t.Run(name, func(t *testing.T) {
			var reported []error
			var m *machine
			m = readyWith(t, fsm.Options{Fatal: func(err error) { reported = append(reported, err); m.Applied() }})
			hash := hashOf(m.FSM)
			log := func(index uint64, data []byte) *raft.Log {
				return &raft.Log{Index: index, Type: raft.LogCommand, Data: data}
			}
			good := m.batch().Append(nil)
			responses := slices.Clone(m.ApplyBatch([]*raft.Log{log(3, entry), log(4, good)}))
			for _, r := range append(responses, m.Apply(log(5, good))) {
				if _, failed := r.(error); !failed {
					t.Fatalf("response %v", r)
				}
			}
			m.StoreConfiguration(6, raft.Configuration{})
			if len(reported) != 1 || !strings.Contains(reported[0].Error(), "entry 3") {
				t.Fatalf("reported %v", reported)
			}
			if _, err := m.Snapshot(); err == nil {
				t.Fatal("a broken state gave a snapshot")
			}
			if err := restore(m.FSM, snapshotBytes(t, fsm.New(fsm.Options{}))); err == nil {
				t.Fatal("a broken state was replaced")
			}
			m.ForgetFatalError()
			expect.Equal(t, "hash of the state", hashOf(m.FSM), hash)
		})
	}
	t.Run("panics by default", func(t *testing.T) {
		defer func() {
			if recover() == nil {
				t.Fatal("no panic")
			}
		}()
		newMachine(t).Apply(&raft.Log{Index: 1, Data: []byte{9, 9}})
	})
	t.Run("an entry twice", func(t *testing.T) {
		var reported error
		m := readyWith(t, fsm.Options{Fatal: func(err error) { reported = err }})
		m.Apply(&raft.Log{Index: 2, Data: m.batch().Append(nil)})
		if reported == nil {
			t.Fatal("Fatal was not called")
		}
	})
}

func TestChangedReportsAppliedEntries(t *testing.T) {
	m := ready(t)
	for name, change := range map[string]func(){
		"a command":       func() { m.must(&fsm.SourceOp{Op: fsm.OpUnpin, Group: prod}) },
		"a configuration": func() { m.index++; m.StoreConfiguration(m.index, raft.Configuration{}) },
	} {
		changed := m.Changed()
		select {
		case <-changed:
			t.Fatalf("%s: closed before the change", name)
		default:
		}
		change()
		<-changed
		expect.Equal(t, name+": applied", m.Applied(), m.index)
	}
}

// If no source of a full group may be forgotten, new sources are counted under the empty name and cannot become current.
func TestUnknownSourceIsNotElectedInFullGroup(t *testing.T) {
	m := ready(t)
	m.must(&fsm.Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: fsm.ReasonSilence})
	for i := range fsm.SourcesMax - 2 {
		m.send(from(fmt.Sprint(i)), withoutSource)
		m.must(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: fmt.Sprint(i)})
	}
	m.must(&fsm.SourceOp{Op: fsm.OpWeight, Group: prod, Source: "a"})
	for range 2 {
		expect.Equal(t, "verdict", m.send(from("more"), withoutSource), fsm.Accepted)
	}
	if s := m.group().Sources[0]; s.Name != "" || s.Received != 20 {
		t.Fatalf("source %+v", s)
	}
	m.refuses(fsm.ErrLimit, "256 sources", &fsm.Switchover{Group: prod, FromEpoch: 2, To: "more", Reason: fsm.ReasonSilence})
}
