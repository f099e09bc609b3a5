//go:build linux

package wal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

func TestAsynchronousSync(t *testing.T) {
	a := sharedFlusher()
	if a == nil {
		expect.Missing(t, "the kernel offers no asynchronous I/O here; files are synced the plain way")
	}
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	expect.NoError(t, err)
	var all errgroup.Group
	for range 4 { // one takes the asynchronous way at a time, the others the plain one
		all.Go(func() (err error) {
			for range 50 {
				_, writeErr := f.WriteAt([]byte("x"), 0)
				err = errors.Join(err, writeErr, syncData(f))
			}
			return err
		})
	}
	expect.NoError(t, all.Wait())
	expect.NoError(t, f.Close())
	if err := syncData(f); err == nil {
		t.Fatal("a closed file was synced")
	}
	r, w, err := os.Pipe()
	expect.NoError(t, err)
	defer r.Close()
	defer w.Close()
	if err := syncData(w); !errors.Is(err, unix.EINVAL) {
		t.Fatalf("a pipe was synced: %v, want what fdatasync says of one, %v", err, unix.EINVAL)
	}
	// After an error the asynchronous way still works.
	g, err := os.Create(filepath.Join(t.TempDir(), "file"))
	expect.NoError(t, err)
	defer g.Close()
	a.mu.Lock()
	defer a.mu.Unlock()
	expect.NoError(t, a.sync(g))
}
