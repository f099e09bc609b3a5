package wal_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

func entries(from, to uint64) []*raft.Log {
	var logs []*raft.Log
	for index := from; index <= to; index++ {
		logs = append(logs, &raft.Log{Index: index, Term: 1, Data: []byte{byte(index), byte(index >> 8)}})
	}
	return logs
}

// DeleteRange does nothing for a range outside the log, and refuses a range in the middle, which would leave a gap.
func TestRangesThatDeleteNothing(t *testing.T) {
	w := openWithoutFatal(t, newMemFS())
	defer mustClose(t, w)
	m := step{store: entries(10, 20)}.do(t, w, model{})
	for _, r := range [][2]uint64{{1, 9}, {21, 30}, {16, 15}, {12, 13}} {
		if err := w.DeleteRange(r[0], r[1]); (err != nil) != (r[0] == 12) {
			t.Errorf("delete %v: %v", r, err)
		}
		expect.NoError(t, diff(w, m))
	}
}

func TestCallsOnAnEmptyLog(t *testing.T) {
	w := mustOpen(t, inPlace(newMemFS()))
	defer mustClose(t, w)
	for _, r := range [][2]uint64{{0, 0}, {1, 100}, {5, 4}} {
		if err := w.DeleteRange(r[0], r[1]); err != nil {
			t.Errorf("delete %v on an empty log: %v", r, err)
		}
	}
	if err := w.GetLog(0, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Errorf("want exactly raft.ErrLogNotFound, got %v", err)
	}
	if err := w.StoreLogs(nil); err != nil {
		t.Error(err)
	}
	if err := w.StoreLog(&raft.Log{Index: 0}); !errors.Is(err, wal.ErrGap) {
		t.Errorf("index 0: want ErrGap, got %v", err)
	}
	// As after a snapshot was installed.
	expect.NoError(t, w.StoreLogs(entries(5000, 5002)))
	if info := w.Info(); info.FirstIndex != 5000 || info.LastIndex != 5002 || info.Segments != 1 {
		t.Errorf("got %+v", info)
	}
}

// StoreLogs refuses entries that do not follow the last one. The log stays as it was, and Fatal is not called.
func TestGapIsRefused(t *testing.T) {
	w := openWithoutFatal(t, newMemFS())
	defer mustClose(t, w)
	expect.NoError(t, w.StoreLogs(entries(1, 3)))
	inside := append(entries(4, 5), entries(7, 7)...)
	for _, logs := range [][]*raft.Log{entries(5, 6), entries(3, 4), entries(1, 1), inside} {
		if err := w.StoreLogs(logs); !errors.Is(err, wal.ErrGap) {
			t.Errorf("%d after 3: want ErrGap, got %v", logs[0].Index, err)
		}
	}
	expect.NoError(t, w.StoreLogs(entries(4, 5)))
}

// Each call of StoreLogs writes once and syncs once, whatever it stores.
func TestOneSyncPerGroupCommit(t *testing.T) {
	fsys := newMemFS()
	w := mustOpen(t, inPlace(fsys))
	defer mustClose(t, w)
	for i := range uint64(5) {
		expect.NoError(t, w.StoreLogs(entries(1+i*10, 10+i*10)))
	}
	if writes, syncs := fsys.trace[wal.OpAppendWrite], fsys.trace[wal.OpAppendSync]; writes != 5 || syncs != 5 {
		t.Fatalf("5 group commits: %d writes, %d syncs", writes, syncs)
	}
}

// A group commit larger than a segment gets a larger segment.
func TestLargeGroupCommitGetsLargerSegment(t *testing.T) {
	fsys := newMemFS()
	o := inPlace(fsys)
	w := mustOpen(t, o)
	var m model
	const fillsSegment = wal.SegmentBytesMin - wal.FrameStart - wal.FrameHeaderBytes
	for _, size := range []int{10, 5 * wal.SegmentBytesMin, 10, 300 << 10, fillsSegment, 10, 10} {
		st := step{store: []*raft.Log{{Index: m.last() + 1, Data: make([]byte, size)}}}
		m = st.do(t, w, m)
	}
	// One that does not fit into a tail that a cut left empty takes that tail's place.
	segments := w.Info().Segments
	for _, st := range []step{
		{low: m.last(), high: m.last()},
		{store: []*raft.Log{{Index: m.last(), Data: make([]byte, 2*wal.SegmentBytesMin)}}},
	} {
		m = st.do(t, w, m)
	}
	expect.NoError(t, diff(w, m))
	if n := w.Info().Segments; n != segments+1 {
		t.Fatalf("%d segments, want %d", n, segments+1)
	}
	mustClose(t, w)
	w = mustOpen(t, o)
	defer mustClose(t, w)
	expect.NoError(t, diff(w, m))
}

// Segments that compaction frees become spares, and are used again. The number of spares is limited, and old entries in them never reappear
// (WAL-6).
func TestSegmentsAreRecycled(t *testing.T) {
	fsys := newMemFS()
	w := mustOpen(t, inPlace(fsys))
	s := newScript(9, 2000)
	var m model
	run := func(st step) {
		t.Helper()
		m = st.do(t, w, m)
	}
	for range 100 {
		run(s.storeStep(m.last()))
		if n := len(m.logs); n > 20 {
			run(step{low: m.first(), high: m.logs[n-20].Index})
		}
		expect.NoError(t, diff(w, m))
	}
	if made := fsys.trace[wal.OpSpareCreate]; made > wal.SparesMax+2 {
		t.Errorf("%d files made although segments are recycled", made)
	}
	for range 30 {
		run(s.storeStep(m.last()))
	}
	run(step{low: m.first(), high: m.last()})
	if info := w.Info(); info.Spares != wal.SparesMax || info.Segments != 0 {
		t.Errorf("want %d spares and no segments, got %+v", wal.SparesMax, info)
	}
	mustClose(t, w)
}

// Open reads the last segment, and only the header of each other segment.
func TestOpenReadsLittle(t *testing.T) {
	fsys := newMemFS()
	o := inPlace(fsys)
	w := mustOpen(t, o)
	s := newScript(2, 2000)
	var m model
	for w.Info().Segments < 20 {
		st := s.storeStep(m.last())
		m = st.do(t, w, m)
	}
	mustClose(t, w)
	fsys.readBytes = 0
	w = mustOpen(t, o)
	defer mustClose(t, w)
	if most := 23*wal.HeaderBytes + wal.SegmentBytesMin; fsys.readBytes > most {
		t.Errorf("opening read %d bytes, want at most %d", fsys.readBytes, most)
	}
	expect.NoError(t, diff(w, m))
}

func TestUnknownVersionIsRefused(t *testing.T) {
	base, _ := storedLog(t)
	for path := range base.names {
		fsys := base.image()
		n := fsys.names[path]
		switch name := filepath.Base(path); {
		case name == wal.FirstFile:
			for slot := range wal.BoundsSlots {
				setVersion(n.data[slot*wal.SlotEvery:], 2)
			}
		case filepath.Ext(name) == ".wal":
			setVersion(n.data, 2)
		default:
			continue
		}
		if _, err := wal.Open(inPlace(fsys)); err == nil || !strings.Contains(err.Error(), "version 2, this build reads version 1") {
			t.Errorf("%s: want the versions named, got %v", filepath.Base(path), err)
		}
	}
}

func TestMetricsDescribeTheLog(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	o := inPlace(newMemFS())
	o.Registerer = reg
	w := mustOpen(t, o)
	defer mustClose(t, w)
	expect.NoError(t, w.StoreLogs(entries(1, 9)))
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Errorf("promlint: %v %v", problems, err)
	}
	const want = `
# HELP highlander_wal_last_index Highest index of the log, 0 if it is empty.
# TYPE highlander_wal_last_index gauge
highlander_wal_last_index 9
`
	expect.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(want), "highlander_wal_last_index"))
	expect.Equal(t, "histograms", expect.Value(testutil.GatherAndCount(reg, "highlander_wal_fsync_duration_seconds")), 1)
}

func TestClosedLogRefusesCalls(t *testing.T) {
	fsys, m := storedLog(t)
	w := mustOpen(t, inPlace(fsys))
	r := w.Reader(m.first())
	mustClose(t, w)
	mustClose(t, w)
	_, readErr := r.Next(m.last())
	for call, err := range map[string]error{
		"reader": readErr, "get": w.GetLog(m.first(), new(raft.Log)),
		"store": w.StoreLog(&raft.Log{Index: m.last() + 1}), "delete": w.DeleteRange(m.first(), m.last()),
	} {
		if !errors.Is(err, wal.ErrClosed) {
			t.Errorf("%s: want ErrClosed, got %v", call, err)
		}
	}
}

func TestWrongOptionsAreRefused(t *testing.T) {
	for _, o := range []wal.Options{{}, {Dir: "x", SegmentBytes: 1}, {Dir: "x", SegmentBytes: 1 << 33}} {
		o.FS = newMemFS()
		if _, err := wal.Open(o); err == nil {
			t.Errorf("%+v: want an error", o)
		}
	}
}
