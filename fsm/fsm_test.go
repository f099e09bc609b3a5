package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
)

func from(name string) func(*Batch)    { return func(b *Batch) { b.Source = name } }
func epoch(n uint64) func(*Batch)      { return func(b *Batch) { b.Epoch = n } }
func withID(id RequestID) func(*Batch) { return func(b *Batch) { b.RequestID = id } }
func withoutSource(b *Batch)           { b.Flags = FlagWithoutSource }
func part(k, n uint32) func(*Batch)    { return func(b *Batch) { b.Part, b.Parts = k, n } }
func at(ms int64) func(*Batch)         { return func(b *Batch) { b.Time = ms } }
func samplesTo(ms int64) func(*Batch)  { return func(b *Batch) { b.Counts.MaxTime = ms } }
func size(n int) func(*Batch)          { return func(b *Batch) { b.Body = make([]byte, n) } }

func TestBatchesOfCurrentSourceAreAccepted(t *testing.T) {
	m := newMachine(t)
	expect.Equal(t, "without a destination", m.send(), NoDestination)
	expect.Equal(t, "advice without a destination", m.PredictVerdict(*m.batch()), NoDestination)
	m.must(&DestinationOp{Op: OpRegister, Name: "lts"})
	expect.Equal(t, "of an unknown group", m.send(), NotCurrent)
	m.must(&Switchover{Group: prod, To: "a", Reason: ReasonFirst})
	tests := []struct {
		name   string
		change func(*Batch)
		want   Verdict
	}{
		{"current", func(*Batch) {}, Accepted},
		{"standby", from("b"), NotCurrent},
		{"old epoch", epoch(0), NotCurrent},
		{"coming epoch", epoch(2), NotCurrent},
		{"without source", func(b *Batch) { b.Source, b.Epoch, b.Flags = "host", 0, FlagWithoutSource }, Accepted},
		{"backfill, of the current", func(b *Batch) { b.Flags = FlagBackfill }, Accepted},
		{"backfill, of a standby", func(b *Batch) { b.Flags, b.Source = FlagBackfill, "b" }, NotCurrent},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			b := m.batch(test.change)
			expect.Equal(t, "advice", m.PredictVerdict(*b), test.want)
			expect.Equal(t, "verdict", m.apply(b), any(test.want))
			expect.Equal(t, "remembered as not accepted", m.NotAccepted(m.index), test.want != Accepted)
			if v := m.PredictVerdict(*b); test.want == Accepted && v != Duplicate {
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
		change   []func(*Batch)
		want     Verdict
		complete bool
	}{
		{"first part", []func(*Batch){part(1, 3)}, Accepted, false},
		{"first part again", []func(*Batch){part(1, 3)}, Duplicate, false},
		{"last part", []func(*Batch){part(3, 3)}, Accepted, false},
		{"of a standby", []func(*Batch){part(2, 3), from("b")}, NotCurrent, false},
		{"middle part", []func(*Batch){part(2, 3)}, Accepted, true},
		{"any part again", []func(*Batch){part(3, 3)}, Duplicate, true},
		{"again, no longer current", []func(*Batch){part(1, 3), epoch(9)}, Duplicate, true},
	} {
		expect.Equal(t, s.name, m.send(append(s.change, withID(id))...), s.want)
		expect.Equal(t, s.name+", advice: all parts are known", m.PredictVerdict(*m.batch(withID(id), part(1, 3))) == Duplicate, s.complete)
	}
	b := m.group().Samples
	if b.Received != 60 || b.Accepted != 30 || b.Duplicate != 30 {
		t.Fatalf("counters: %+v", b)
	}
	if d := m.destination(); d.Accepted != 30 || d.Backlog != (Backlog{3, 30, 30}) {
		t.Fatalf("destination: %+v", d)
	}
	for range 2 {
		expect.Equal(t, "without an id", m.send(withID(RequestID{})), Accepted)
	}
}

// The latest batches are remembered, also by a node that starts from a snapshot.
func TestRequestMemoryIsBounded(t *testing.T) {
	m := ready(t)
	first, second := m.next(), m.next()
	want := func(id RequestID, v Verdict) {
		t.Helper()
		expect.Equal(t, "verdict", m.send(withID(id)), v)
	}
	want(first, Accepted)
	want(second, Accepted)
	for range RequestsMax - 2 {
		m.send()
	}
	want(first, Duplicate)
	m.send()
	m.FSM = restored(t, snapshotBytes(t, m.FSM)) // the ring goes on where it was
	want(second, Duplicate)
	want(first, Accepted)
	want(second, Accepted)
	remembered := 0
	for ids := serial(0); ids < m.serial; {
		if m.PredictVerdict(Batch{RequestID: ids.next(), Parts: 1}) == Duplicate {
			remembered++
		}
	}
	expect.Equal(t, "batches that are remembered", remembered, RequestsMax)
	restored(t, snapshotBytes(t, m.FSM)) // fails if the snapshot has more batches
}

func TestWatermarkIgnoresFutureTimes(t *testing.T) {
	m := ready(t)
	steps := []struct {
		name   string
		change []func(*Batch)
		want   int64
		newest int64
	}{
		{"first", nil, 1000, 1000},
		{"older", []func(*Batch){samplesTo(900)}, 1000, 1000},
		{"newer", []func(*Batch){samplesTo(1100)}, 1100, 1100},
		{"60 s ahead", []func(*Batch){samplesTo(61_000)}, 61_000, 61_000},
		{"60.001 s ahead", []func(*Batch){samplesTo(61_001)}, 61_000, 61_000},
		{"without source", []func(*Batch){samplesTo(61_001), at(61_001), withoutSource}, 61_000, 61_001},
		{"no samples", []func(*Batch){samplesTo(70_000), at(70_000), func(b *Batch) { b.Counts.Floats, b.Counts.Histograms = 0, 0 }}, 61_000, 61_001},
		{"one series far ahead", []func(*Batch){samplesTo(math.MaxInt64), at(61_001), func(b *Batch) { b.Counts.MinTime = 61_500 }}, 61_500, 61_500},
		{"all far ahead", []func(*Batch){samplesTo(math.MaxInt64), at(61_001), func(b *Batch) { b.Counts.MinTime = 200_000 }}, 61_500, 61_500},
	}
	for _, s := range steps {
		expect.Equal(t, s.name, m.send(s.change...), Accepted)
		g := m.group()
		if g.Watermark != s.want || g.Sources[0].Newest != s.newest {
			t.Fatalf("%s: watermark %d, newest %d; want %d, %d", s.name, g.Watermark, g.Sources[0].Newest, s.want, s.newest)
		}
	}
}

func TestSwitchoverNeedsPresentEpoch(t *testing.T) {
	m := ready(t)
	m.send() // up to 1000
	switchTo := func(from uint64, to, reason string) {
		t.Helper()
		m.must(&Switchover{Group: prod, FromEpoch: from, To: to, Reason: reason, Time: int64(from)})
	}
	m.refuses(ErrEpoch, "", &Switchover{Group: prod, FromEpoch: 0, To: "b", Reason: ReasonFirst})
	m.refuses(ErrEpoch, "", &Switchover{Group: prod, FromEpoch: 2, To: "b", Reason: ReasonSilence})
	m.refuses(ErrEpoch, "", &Switchover{Group: prod, FromEpoch: 1, To: "a", Reason: ReasonSilence})
	m.refuses(ErrEpoch, "0, not 1", &Switchover{Group: GroupID{Name: "new"}, FromEpoch: 1, To: "b", Reason: ReasonFirst})
	switchTo(1, "b", ReasonSilence)
	if s, e, ok := m.Current(prod); s != "b" || e != 2 || !ok {
		t.Fatalf("current is %q in epoch %d", s, e)
	}
	m.must(&SourceOp{Op: OpPin, Group: prod, Source: "b"})
	m.refuses(ErrOverruled, "", &Switchover{Group: prod, FromEpoch: 2, To: "a", Reason: ReasonSilence})
	m.refuses(ErrOverruled, "", &Switchover{Group: prod, FromEpoch: 2, To: "a", Reason: ReasonPromote})
	m.must(&SourceOp{Op: OpPin, Group: prod, Source: "a"})
	switchTo(2, "a", ReasonPin)
	m.must(&SourceOp{Op: OpUnpin, Group: prod})
	m.must(&SourceOp{Op: OpUnpin, Group: prod})

	// A promotion survives changes that crossed it, and ends when silence or another command makes another source current.
	m.must(&SourceOp{Op: OpPromote, Group: prod, Source: "a"})
	m.refuses(ErrOverruled, "", &Switchover{Group: prod, FromEpoch: 3, To: "b", Reason: ReasonWeight})
	m.refuses(ErrOverruled, "", &Switchover{Group: prod, FromEpoch: 3, To: "b", Reason: ReasonLag})
	m.must(&SourceOp{Op: OpPromote, Group: prod, Source: "b"})
	switchTo(3, "c", ReasonWeight)
	expect.Equal(t, "promoted, after a weight that crossed the promotion", m.group().Promoted, "b")
	switchTo(4, "b", ReasonPromote)
	expect.Equal(t, "promoted", m.group().Promoted, "b")
	switchTo(5, "a", ReasonSilence)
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
	for i := uint64(1); i <= HistoryMax+5; i++ {
		m.must(&Switchover{Group: prod, FromEpoch: i, To: string(rune('a' + i%2)), Reason: ReasonSilence})
	}
	h := m.group().History
	if len(h) != HistoryMax || h[0].Epoch != 7 || h[HistoryMax-1].Epoch != HistoryMax+6 {
		t.Fatalf("%d changes from epoch %d to %d", len(h), h[0].Epoch, h[len(h)-1].Epoch)
	}
}

func TestSourceCommandsCheckNames(t *testing.T) {
	m := ready(t)
	m.must(&Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: ReasonSilence})
	m.refuses(ErrUnknown, "want one of: prod", &SourceOp{Op: OpPin, Group: GroupID{Name: "prd"}, Source: "a"})
	m.refuses(ErrUnknown, "want one of: prod", &SourceOp{Op: OpUnpin, Group: GroupID{Name: "prd"}})
	m.refuses(ErrUnknown, `tenant "t": there are none yet`, &SourceOp{Op: OpPin, Group: GroupID{Tenant: "t", Name: "prod"}, Source: "a"})
	for i := range 25 {
		m.send(withoutSource, func(b *Batch) { b.Group = GroupID{Tenant: "big", Name: fmt.Sprintf("g%02d", i)} })
	}
	m.refuses(ErrUnknown, "g18, g19 and 5 more", &SourceOp{Op: OpUnpin, Group: GroupID{Tenant: "big", Name: "x"}})
	for _, op := range []string{OpPin, OpPromote, OpWeight, OpForget} {
		m.refuses(ErrUnknown, "want one of: a, b", &SourceOp{Op: op, Group: prod, Source: "x"})
	}
	m.refuses(ErrInUse, "current", &SourceOp{Op: OpForget, Group: prod, Source: "b"})
	m.must(&SourceOp{Op: OpPin, Group: prod, Source: "a"})
	m.refuses(ErrInUse, "unpin", &SourceOp{Op: OpForget, Group: prod, Source: "a"})
	m.refuses(ErrOverruled, "unpin", &SourceOp{Op: OpPromote, Group: prod, Source: "b"})
	m.must(&SourceOp{Op: OpPromote, Group: prod, Source: "a"})
	m.must(&SourceOp{Op: OpUnpin, Group: prod})
	m.must(&SourceOp{Op: OpWeight, Group: prod, Source: "a", Weight: 9})
	expect.Equal(t, "weight", *m.group().Sources[0].AdminWeight, 9)
	m.must(&SourceOp{Op: OpForget, Group: prod, Source: "a"})
	if g := m.group(); len(g.Sources) != 1 || g.Promoted != "" {
		t.Fatalf("group %+v", g)
	}
	m.must(&Counters{Origin: "x", Seq: 1, Groups: []GroupCounters{{Group: prod, Standby: map[string]StandbyCounters{"c": {Requests: 1, Buffered: 1}}}}})
	m.refuses(ErrInUse, "standby buffer", &SourceOp{Op: OpForget, Group: prod, Source: "c"})
}

// A new source pushes out an old one in a full group, but not the current source, nor one that an operator has named.
func TestSourcesAreBounded(t *testing.T) {
	m := ready(t)
	standbys := map[string]StandbyCounters{"buffered": {Requests: 1, Buffered: 1}, "bytes": {BufferedBytes: 1}}
	m.must(&Counters{Origin: "x", Seq: 1, Groups: []GroupCounters{{Group: prod, Standby: standbys}}})
	for i := range 2 * SourcesMax {
		name := fmt.Sprintf("pod-%03d", i)
		expect.Equal(t, name, m.send(from(name), withoutSource, samplesTo(int64(i))), Accepted)
		if i == 0 {
			m.must(&SourceOp{Op: OpWeight, Group: prod, Source: name, Weight: 1})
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
	if len(names) != SourcesMax || names["pod-001"] {
		t.Fatalf("%d sources, oldest there: %v", len(names), names["pod-001"])
	}
}

func TestCountersAreAddedOnce(t *testing.T) {
	m := ready(t)
	delta := func(origin string, seq uint64, g ...GroupCounters) *Counters {
		for i := range g {
			if g[i].Group == (GroupID{}) {
				g[i].Group = prod
			}
		}
		return &Counters{Origin: origin, Seq: seq, Groups: g, Time: 5}
	}
	whole := GroupCounters{
		Received: map[string]uint64{"a": 5, "b": 1}, Deduplicated: 1, Duplicate: 2, Rejected: map[string]uint64{"empty_name": 2, "bad_histogram": 1},
		Standby:     map[string]StandbyCounters{"b": {Requests: 3, Buffered: 2, BufferedBytes: 20, Discarded: 1}},
		Switchovers: []SwitchoverCounters{{Epoch: 1, Backfilled: 2, Deduplicated: 3, LargestGap: 4}, {Epoch: 9, Deduplicated: 1}},
	}
	m.must(delta("n1/1", 1, whole))
	m.must(delta("n1/1", 1, whole)) // a repetition
	fine := GroupCounters{Group: GroupID{Name: "fine"}, Received: map[string]uint64{"a": 1}, Duplicate: 1}
	for i, g := range []GroupCounters{
		{Received: map[string]uint64{"a": 1}},
		{Deduplicated: 1},
		{Received: map[string]uint64{"a": 1<<64 - 1, "b": 1}},
		{Standby: map[string]StandbyCounters{"b": {Requests: 1}}},
		{Standby: map[string]StandbyCounters{"b": {Buffered: -3, Discarded: 3}}},
		{Standby: map[string]StandbyCounters{"b": {BufferedBytes: -21}}},
		{Standby: map[string]StandbyCounters{"a": {Buffered: -1, Backfilled: 1}}},
		fine, // twice
	} {
		if err, _ := m.apply(delta("n1/1", uint64(2+i), fine, g)).(error); !errors.Is(err, ErrUnbalanced) {
			t.Fatalf("%+v: %v", g, err)
		}
	}
	if _, ok := m.Group(GroupID{Name: "fine"}); ok {
		t.Fatal("half of a refused delta was counted")
	}
	// A new leader discards requests that an earlier leader buffered, and numbers its own Counters from 1.
	m.must(delta("n2/2", 1, GroupCounters{Standby: map[string]StandbyCounters{"b": {Buffered: -2, BufferedBytes: -20, Backfilled: 2}}}))
	g := m.group()
	if g.Samples.Received != 6 || g.Samples.Deduplicated != 1 || g.Samples.Duplicate != 2 || g.Samples.Rejected["empty_name"] != 2 || g.Sources[1].Received != 1 {
		t.Fatalf("counters %+v", g.Samples)
	}
	if want := (StandbyCounters{Requests: 3, Discarded: 1, Backfilled: 2}); g.Standby != want || g.Sources[1].Standby != want {
		t.Fatalf("standby %+v, of the source %+v", g.Standby, g.Sources[1].Standby)
	}
	if h := g.History[0]; h.Backfilled != 2 || h.Deduplicated != 3 || h.LargestGap != 4 {
		t.Fatalf("history %+v", h)
	}
	for i := range OriginsMax + 1 {
		m.must(delta(fmt.Sprintf("n%d", i), 1))
	}
	for i := OriginsMax; i >= 0; i-- { // only the oldest of these leaders is forgotten
		m.must(delta(fmt.Sprintf("n%d", i), 1, fine))
		_, counted := m.Group(fine.Group)
		expect.Equal(t, fmt.Sprintf("a repetition of n%d is counted", i), counted, i == 0)
	}
}

func TestFeatureLevelNeverFalls(t *testing.T) {
	m := newMachine(t)
	m.must(&ClusterOp{FeatureLevel: 1})
	m.must(&ClusterOp{FeatureLevel: 0})
	expect.Equal(t, "feature level", m.FeatureLevel(), 1)
}

// FSM-9: an entry that cannot be decoded changes nothing and is reported once. Nothing is applied after it.
func TestUnknownEntryStopsTheNode(t *testing.T) {
	level, _ := Encode(&ClusterOp{FeatureLevel: FeatureLevel + 1})
	tests := map[string][]byte{
		"version":       {Version + 1, byte(KindBatch)},
		"kind":          {Version, 200},
		"batch":         {Version, byte(KindBatch), 1},
		"command":       {Version, byte(KindSwitchover), '{'},
		"feature level": level,
	}
	for name, entry := range tests {
		t.Run(name, func(t *testing.T) {
			var reported []error
			var m *machine
			m = readyWith(t, Options{Fatal: func(err error) { reported = append(reported, err); m.Applied() }})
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
			if err := restore(m.FSM, snapshotBytes(t, New(Options{}))); err == nil {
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
		m := readyWith(t, Options{Fatal: func(err error) { reported = err }})
		m.Apply(&raft.Log{Index: 2, Data: m.batch().Append(nil)})
		if reported == nil {
			t.Fatal("Fatal was not called")
		}
	})
}

func TestChangedReportsAppliedEntries(t *testing.T) {
	m := ready(t)
	for name, change := range map[string]func(){
		"a command":       func() { m.must(&SourceOp{Op: OpUnpin, Group: prod}) },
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
	m.must(&Switchover{Group: prod, FromEpoch: 1, To: "b", Reason: ReasonSilence})
	for i := range SourcesMax - 2 {
		m.send(from(fmt.Sprint(i)), withoutSource)
		m.must(&SourceOp{Op: OpWeight, Group: prod, Source: fmt.Sprint(i)})
	}
	m.must(&SourceOp{Op: OpWeight, Group: prod, Source: "a"})
	for range 2 {
		expect.Equal(t, "verdict", m.send(from("more"), withoutSource), Accepted)
	}
	if s := m.group().Sources[0]; s.Name != "" || s.Received != 20 {
		t.Fatalf("source %+v", s)
	}
	m.refuses(ErrLimit, "256 sources", &Switchover{Group: prod, FromEpoch: 2, To: "more", Reason: ReasonSilence})
}
