package upgrade

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestShrunkDiskOfAReleaseIsUsedAgainOnceItHasRoom(t *testing.T) {
	t.Parallel()
	for _, commit := range harness.Releases {
		if !MarksShrunkDisks(commit) {
			continue
		}
		t.Run(commit, func(t *testing.T) {
			s, n := withFixture(t, commit)
			mark, spare := filepath.Join(n.Dir, shrunkFile), filepath.Join(n.Dir, "admin.spare")
			expect.Value(os.Stat(mark))
			reserved := expect.Value(os.Stat(spare)).Size()

			n.Start()
			s.checkFixtureArrives(commit)
			expect.Eventually(t, "the mark to be removed", func() error {
				_, err := os.Stat(mark)
				return expect.ErrorUnless(errors.Is(err, fs.ErrNotExist), "stat: %v", err)
			})
			expect.Equal(t, "bytes reserved for the admin socket", expect.Value(os.Stat(spare)).Size(), reserved)
		})
	}
}

// The recorded reserve lets a node tell a raised setting from files that have grown, so a start must keep it until the
// log fits with the new setting.
func TestRecordedReserveOfAReleaseIsKeptUntilTheLogFits(t *testing.T) {
	s, n := withFixture(t, harness.Release1110)
	file := filepath.Join(n.Dir, "min-free-bytes")
	recorded := string(expect.Value(os.ReadFile(file)))

	n.Set("storage", "min_free_bytes", "999TiB")
	n.Start()
	s.checkFixtureArrives(harness.Release1110)
	expect.Equal(t, "reserve while the log does not fit", string(expect.Value(os.ReadFile(file))), recorded)

	n.Stop()
	n.Set("storage", "min_free_bytes", "3MiB")
	n.Start()
	expect.Eventually(t, "the new reserve to be recorded", func() error {
		content, err := os.ReadFile(file)
		return expect.ErrorUnless(string(content) == "3145728\n", "content %q, error %v", content, err)
	})
}
