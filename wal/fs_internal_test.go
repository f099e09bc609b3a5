package wal

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Allocate makes a file longer and keeps its content, and never makes it shorter. This holds for both ways to allocate.
func TestAllocateKeepsContent(t *testing.T) {
	const size = 3<<20 + 5
	for name, allocate := range map[string]func(*os.File, int64) error{"allocate": allocateSpace, "fill": fillWithZeros} {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		expect.NoError(t, err)
		if _, err := f.WriteString("kept"); err != nil {
			t.Fatal(err)
		}
		for _, ask := range []int64{size, 10} {
			if err := allocate(f, ask); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		got := make([]byte, size+1)
		n, err := f.ReadAt(got, 0)
		if n != size || err != io.EOF || !bytes.Equal(got[:4], []byte("kept")) || len(bytes.Trim(got[4:], "\x00")) != 0 {
			t.Errorf("%s: %d bytes, %v, begins with %q", name, n, err, got[:4])
		}
		expect.NoError(t, f.Close())
	}
}
