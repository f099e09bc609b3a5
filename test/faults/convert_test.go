package faults

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/upgrade"
)

// The disk fills up at different points of the conversion from 0.1.0. The node says how much room it needs, 0.1.0 still
// runs on the directory, and with room the next start delivers the whole backlog.
func TestFullDiskDuringConversionLosesNothing(t *testing.T) {
	t.Parallel()
	s := upgrade.NewScenario(t, 1)
	s.Storage.Down()
	n := s.Nodes[0]
	disk := NewDisk(t, n.Dir, 64)
	n.UnpackFixture(harness.Release010)
	for _, leave := range []int64{4800 << 10, 4400 << 10, 1 << 20, 0} {
		expect.NoError(t, disk.Fill(leave))
		n.Start().WaitEnd("no space left on device", "the conversion needs about", "the old files are unchanged")
		_, err := os.Stat(filepath.Join(n.Dir, "converting"))
		expect.Error(t, err, os.ErrNotExist, "")
	}
	disk.MakeRoom()
	n.Program = harness.ReleaseBinary(t, harness.Release010)
	n.Start().WaitReady().Stop()

	n.Program = ""
	s.Storage.Up()
	n.Start().WaitReady()
	s.WaitDrained("lts")
	expect.Equal(t, "samples at lts", upgrade.DigestOf(upgrade.Arrived(t, s.Storage)),
		upgrade.ReadFixture(t, harness.Release010).Undelivered)
}
