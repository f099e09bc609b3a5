package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

func TestSocketSpareIsReleasedOnlyWhileTheSocketNeedsIt(t *testing.T) {
	const full = socketSpareBytes
	for name, c := range map[string]struct {
		attempts []error
		sizes    []int64 // during each attempt, and afterwards
	}{
		"space":         {[]error{nil}, []int64{full, full}},
		"another error": {[]error{unix.EACCES}, []int64{full, full}},
		"full disk":     {[]error{unix.ENOSPC, nil}, []int64{full, 0, full}},
		"still full":    {[]error{unix.ENOSPC, unix.ENOSPC}, []int64{full, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			expect.NoError(t, WithSocketSpare(dir, func() error { return nil }))
			var sizes []int64
			measure := func() { sizes = append(sizes, expect.Value(os.Stat(filepath.Join(dir, socketSpareFile))).Size()) }
			err := WithSocketSpare(dir, func() error {
				measure()
				return c.attempts[len(sizes)-1]
			})
			measure()
			if want := c.attempts[len(c.attempts)-1]; !errors.Is(err, want) || !slices.Equal(sizes, c.sizes) {
				t.Errorf("got %v and the sizes %v, want %v and %v", err, sizes, want, c.sizes)
			}
		})
	}
}
