package wal_test

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

var updateGolden = flag.Bool("update", false, "write the golden files of the current format version")

const goldenDir = "testdata/v1"

// goldenSteps use every field of the format: two segments, a deleted prefix, all types of entries, extensions and times.
func goldenSteps() []step {
	at := time.Date(2026, 1, 2, 15, 4, 5, 123456789, time.UTC)
	long := bytes.Repeat([]byte("highlander "), 900)
	return []step{
		{store: []*raft.Log{{Index: 7, Term: 2, Type: raft.LogNoop}}},
		{store: []*raft.Log{
			{Index: 8, Term: 2, Type: raft.LogConfiguration, Data: []byte("members"), AppendedAt: at},
			{Index: 9, Term: 2, Type: raft.LogCommand, Data: []byte("batch"), Extensions: []byte("ext"), AppendedAt: at.Add(time.Hour)},
			{Index: 10, Term: 3, Type: raft.LogBarrier, Extensions: []byte("only extensions")},
		}},
		{store: []*raft.Log{{Index: 11, Term: 3, Data: long, AppendedAt: at}}},
		{store: []*raft.Log{{Index: 12, Term: 3, Data: long[:5000]}}},
		{low: 1, high: 8},
	}
}

// The log is written exactly as in testdata/v1, and these files can be read for ever.
func TestFormatV1NeverChanges(t *testing.T) {
	dir := t.TempDir()
	o := wal.Options{Dir: dir, SegmentBytes: wal.SegmentBytesMin}
	w := mustOpen(t, o)
	var m model
	for _, st := range goldenSteps() {
		m = st.do(t, w, m)
	}
	mustClose(t, w)
	written := contents(t, dir)
	if *updateGolden {
		expect.NoError(t, os.MkdirAll(goldenDir, 0o755))
		for name, data := range written {
			expect.NoError(t, os.WriteFile(filepath.Join(goldenDir, name), data, 0o644))
		}
	}
	golden := contents(t, goldenDir)
	if len(golden) != 3 {
		t.Fatalf("want 3 golden files, got %d", len(golden))
	}
	for name, want := range golden {
		if !bytes.Equal(written[name], want) {
			t.Errorf("%s is written differently: a new format needs a new version", name)
		}
	}
	o.Dir = t.TempDir()
	for name, data := range golden {
		expect.NoError(t, os.WriteFile(filepath.Join(o.Dir, name), data, 0o644))
	}
	w = mustOpen(t, o)
	defer mustClose(t, w)
	expect.NoError(t, diff(w, m))
}

// contents returns the files of a directory, without spares.
func contents(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	names, err := os.ReadDir(dir)
	expect.NoError(t, err)
	files := map[string][]byte{}
	for _, e := range names {
		if filepath.Ext(e.Name()) == ".spare" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		expect.NoError(t, err)
		files[e.Name()] = data
	}
	return files
}

// FuzzOpen opens logs whose last segment has arbitrary content.
func FuzzOpen(f *testing.F) {
	base, frames := storedFrames(f, newScript(1, 100), 1, 4)
	path := lastSegment(base).path()
	f.Add(frames)
	f.Add(frames[:len(frames)-7])
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > wal.SegmentBytesMin-wal.FrameStart {
			return
		}
		fsys := base.image()
		tail := fsys.names[path].data[wal.FrameStart:]
		clear(tail)
		copy(tail, b)
		w, err := wal.Open(inPlace(fsys))
		if err != nil {
			if bad := (*wal.CorruptError)(nil); !errors.As(err, &bad) {
				t.Fatal(err)
			}
			return
		}
		first, _ := w.FirstIndex()
		last, _ := w.LastIndex()
		for index := first; index <= last && last > 0; index++ {
			expect.NoError(t, w.GetLog(index, new(raft.Log)))
		}
		expect.NoError(t, w.StoreLog(&raft.Log{Index: last + 1}))
		mustClose(t, w)
	})
}
