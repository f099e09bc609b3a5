package upgrade

import (
	"os"
	"path/filepath"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const shrunkFile = "disk-shrunk"

// MarksShrunkDisks reports whether a release records in its data directory that other files have filled the disk.
func MarksShrunkDisks(commit string) bool {
	return harness.IsSince(commit, harness.Release1100)
}

// ShrinkDisk restarts a node with a reserve that no disk can keep free, and waits until the node has recorded that.
func (s *Scenario) ShrinkDisk(n *harness.Node) {
	n.Stop()
	n.Set("storage", "min_free_bytes", "1000TiB")
	n.Start()
	expect.Eventually(s.T, "the file "+shrunkFile, func() error {
		_, err := os.Stat(filepath.Join(n.Dir, shrunkFile))
		return err
	})
}
