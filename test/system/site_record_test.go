package system

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func awaitSitesFile(t *testing.T, n *harness.Node) {
	expect.Eventually(t, n.ID+" to save the site", func() error {
		_, err := os.Stat(filepath.Join(n.Dir, "sites.json"))
		return err
	})
}

// The site's only request arrives under 1.13.0, so its record must come from the file. In the end, no node has that file.
func TestNewLeaderWithAnEmptyDiskReportsASilentSite(t *testing.T) {
	t.Parallel()
	centre := harness.NewCluster(t, 3, harness.DestinationAt("lts", "http://"+harness.Address(harness.FreePort())))
	for _, n := range centre.Nodes {
		n.Program = harness.ReleaseBinary(t, harness.Release1130)
	}
	centre.Start().WaitReady()
	writeAsSite(t, centre.Leader(), "once", "site", time.Now().Add(-time.Hour))
	harness.WriteTo(t, centre.Leader().WriteURL()+"?highlander_group=pair&highlander_source=a", harness.NewPoint("__name__", "up"))
	for _, n := range centre.Nodes {
		awaitSitesFile(t, n)
	}
	centre.Kill()

	for _, n := range centre.Nodes {
		n.Program = ""
	}
	centre.Start().WaitReady()
	records := func(n *harness.Node) int {
		return strings.Count(n.Must("wal", "dump", "--output", "json"), `"kind":"site"`)
	}
	for _, n := range centre.Nodes {
		expect.EventuallyTrue(t, "the record on "+n.ID, func() bool { return records(n) > 0 })
	}
	centre.Kill()

	for _, n := range centre.Nodes {
		expect.NoError(t, os.Remove(filepath.Join(n.Dir, "sites.json")))
	}
	replaced := centre.Nodes[2]
	replaced.Wipe()
	centre.Start().WaitReady().WaitVoters(3)
	centre.MakeLeader(replaced)
	waitSilentGroups(centre, "once")
	expect.Equal(t, "records", records(centre.Nodes[0]), 1)
}
