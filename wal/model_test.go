package wal_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

// model holds the entries that a log must have: none, or entries without a gap.
type model struct{ logs []*raft.Log }

func (m model) first() uint64 {
	if len(m.logs) == 0 {
		return 0
	}
	return m.logs[0].Index
}

func (m model) last() uint64 {
	if len(m.logs) == 0 {
		return 0
	}
	return m.logs[len(m.logs)-1].Index
}

// step is one call on a log: it stores entries or deletes a range.
type step struct {
	store     []*raft.Log
	low, high uint64
}

func (s step) apply(m model) model {
	if s.store != nil {
		return model{append(m.logs[:len(m.logs):len(m.logs)], s.store...)}
	}
	var kept []*raft.Log
	for _, l := range m.logs {
		if l.Index < s.low || l.Index > s.high {
			kept = append(kept, l)
		}
	}
	return model{kept}
}

func (s step) run(w *wal.WAL) error {
	if s.store != nil {
		return w.StoreLogs(s.store)
	}
	return w.DeleteRange(s.low, s.high)
}

// script makes random steps that are possible in the log's present state.
type script struct {
	rng      *rand.Rand
	bytesMax int
	term     uint64
}

func newScript(seed uint64, bytesMax int) *script {
	return &script{rng: rand.New(rand.NewPCG(seed, 1)), bytesMax: bytesMax, term: 1}
}

func (s *script) next(m model) step {
	switch first, last := m.first(), m.last(); {
	case last == 0 || s.rng.IntN(10) < 7:
		return s.storeStep(last)
	case s.rng.IntN(2) == 0: // prefix, now and then everything
		return step{low: first - uint64(s.rng.IntN(2)), high: first + s.rng.Uint64N(last-first+1)}
	case s.rng.IntN(8) > 0: // suffix
		s.term++
		return step{low: first + s.rng.Uint64N(last-first+1), high: last + uint64(s.rng.IntN(2))}
	default:
		return step{low: first, high: last}
	}
}

func (s *script) storeStep(last uint64) step {
	next := last + 1
	if last == 0 {
		next = 1 + s.rng.Uint64N(1000)
	}
	var logs []*raft.Log
	for i := range 1 + uint64(s.rng.IntN(5)) {
		logs = append(logs, s.entry(next+i))
	}
	return step{store: logs}
}

func (s *script) entry(index uint64) *raft.Log {
	l := &raft.Log{Index: index, Term: s.term, Type: raft.LogType(s.rng.IntN(6)), Data: s.bytes(s.bytesMax)}
	if s.rng.IntN(3) == 0 {
		l.Extensions = s.bytes(40)
	}
	if s.rng.IntN(3) > 0 {
		l.AppendedAt = time.Unix(s.rng.Int64N(1<<33), s.rng.Int64N(1e9)).UTC()
	}
	return l
}

func (s *script) bytes(most int) []byte {
	b := make([]byte, s.rng.IntN(most+1)+8)
	for i := 0; i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], s.rng.Uint64())
	}
	return b[8:]
}

func equalLogs(a, b *raft.Log) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && bytes.Equal(a.Data, b.Data) &&
		bytes.Equal(a.Extensions, b.Extensions) && a.AppendedAt.Equal(b.AppendedAt) && a.AppendedAt.IsZero() == b.AppendedAt.IsZero()
}

// do runs a step on the log and on its model, and returns the new model.
func (s step) do(t testing.TB, w *wal.WAL, m model) model {
	t.Helper()
	expect.NoError(t, s.run(w))
	return s.apply(m)
}

// diff returns an error if a log differs from its model (WAL-1, WAL-2).
func diff(w *wal.WAL, m model) error {
	if first, _ := w.FirstIndex(); first != m.first() {
		return fmt.Errorf("first index: want %d, got %d", m.first(), first)
	}
	if last, _ := w.LastIndex(); last != m.last() {
		return fmt.Errorf("last index: want %d, got %d", m.last(), last)
	}
	if err := w.CheckView(); err != nil {
		return err
	}
	r := w.Reader(m.first())
	defer r.Close()
	for _, want := range m.logs {
		var got raft.Log
		if err := w.GetLog(want.Index, &got); err != nil {
			return fmt.Errorf("get %d: %w", want.Index, err)
		}
		if !equalLogs(want, &got) {
			return fmt.Errorf("get %d: want %+v, got %+v", want.Index, want, got)
		}
		e, err := r.Next(m.last())
		if err != nil {
			return fmt.Errorf("read %d: %w", want.Index, err)
		}
		if e.Index != want.Index || e.Term != want.Term || e.Type != want.Type || !bytes.Equal(e.Data, want.Data) {
			return fmt.Errorf("read %d: want %+v, got %+v", want.Index, want, e)
		}
	}
	for _, outside := range []uint64{0, m.first() - 1, m.last() + 1} {
		if err := w.GetLog(outside, new(raft.Log)); outside != m.first() && err != raft.ErrLogNotFound {
			return fmt.Errorf("get %d: want exactly raft.ErrLogNotFound, got %v", outside, err)
		}
	}
	return nil
}

// inPlace returns options with which the log runs all its steps in a fixed order, without other goroutines.
func inPlace(fsys wal.FS) wal.Options {
	return wal.Options{
		Dir: "/wal", FS: fsys, SegmentBytes: wal.SegmentBytesMin, CacheBytes: -1,
		Fatal: func(error) {},
	}.WithoutGoroutines()
}

func mustOpen(t testing.TB, o wal.Options) *wal.WAL {
	t.Helper()
	w, err := wal.Open(o)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return w
}

// openWithoutFatal opens a log, and fails the test if the log ever calls Fatal.
func openWithoutFatal(t testing.TB, fsys wal.FS) *wal.WAL {
	t.Helper()
	o := inPlace(fsys)
	o.Fatal = func(err error) { t.Errorf("fatal: %v", err) }
	return mustOpen(t, o)
}

func mustClose(t testing.TB, w *wal.WAL) {
	t.Helper()
	if err := w.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}

// After random calls and reopenings the log holds the same entries as a simple model. Room may begin a new segment, and changes nothing
// else.
func TestLogBehavesLikeModel(t *testing.T) {
	runs := 120
	if testing.Short() {
		runs = 20
	}
	for seed := range uint64(runs) {
		options := inPlace(newMemFS())
		options.CacheBytes = []int64{-1, 20 << 10, 1 << 20}[seed%3]
		againstModel(t, seed, options, 120)
	}
	for seed := range uint64(4) { // on the real file system, with work running beside the writer
		againstModel(t, 1000+seed, wal.Options{Dir: t.TempDir(), SegmentBytes: wal.SegmentBytesMin, CacheBytes: 8 << 10}, 60)
	}
}

func againstModel(t *testing.T, seed uint64, o wal.Options, steps int) {
	t.Helper()
	s := newScript(seed, 3000)
	w := mustOpen(t, o)
	var m model
	for i := range steps {
		if s.rng.IntN(4) == 0 && !w.Room(s.storeStep(m.last()).store, 0) {
			t.Fatalf("seed %d step %d: no room", seed, i)
		}
		st, hasChanged := s.next(m), w.HoldView()
		m = st.do(t, w, m)
		if hasChanged() {
			t.Fatalf("WAL-8, seed %d step %d: the view that readers may have has changed", seed, i)
		}
		if s.rng.IntN(8) == 0 {
			mustClose(t, w)
			w = mustOpen(t, o)
		}
		if err := diff(w, m); err != nil {
			t.Fatalf("seed %d step %d (%d entries, or delete %d to %d): %v", seed, i, len(st.store), st.low, st.high, err)
		}
	}
	mustClose(t, w)
}
