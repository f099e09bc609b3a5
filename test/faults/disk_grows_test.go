package faults

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

// The limit of the log comes from the size of the volume, which is a tmpfs because that can be resized anywhere.
func TestWritesGoOnWhenAFullVolumeIsEnlarged(t *testing.T) {
	r := newRig(t, "n1")
	n := r.Nodes[0]
	if os.Getenv(ownMounts) == "" {
		expect.Missing(t, "no mount namespace of its own (root is needed)")
	}
	expect.NoError(t, os.MkdirAll(n.Dir, 0o750), unix.Mount("tmpfs", n.Dir, "tmpfs", 0, "size=90m"))
	t.Cleanup(func() { _ = unix.Unmount(n.Dir, unix.MNT_DETACH) })
	r.Set("storage", "max_bytes", 0).Set("storage", "min_free_bytes", "2MiB").Start()
	r.Storage.Down()
	source := r.addBulkSource().Start()
	source.WaitAnswer("the log has reached storage.max_bytes")

	expect.NoError(t, unix.Mount("tmpfs", n.Dir, "tmpfs", unix.MS_REMOUNT, "size=900m"))
	r.waitFull(n, false)
	source.WaitAccepted(10)
	r.Storage.Up()
	r.Finish()
}
