package upgrade

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The site has stopped, so only the file sites.json says that its group is a site.
func TestListOfSitesIsReadByAnotherRelease(t *testing.T) {
	runInBothDirections(t, func(t *testing.T, from, to string) {
		centre := harness.NewNode(t, "centre", harness.DestinationAt("lts", "http://"+harness.Address(harness.FreePort())))
		centre.Program = from
		url := centre.Start().WaitReady().WriteURL() + "?highlander_group=east&highlander_source=site"
		site := harness.NewNode(t, "east", harness.DestinationAt("central", url)).Start().WaitReady()
		harness.WriteTo(t, site.WriteURL(), podsOf("pod", 1)...)
		expect.Eventually(t, "the list of sites", func() error {
			_, err := os.Stat(filepath.Join(centre.Dir, "sites.json"))
			return err
		})
		site.Stop()
		centre.Stop()
		centre.Program = to
		status := centre.Start().WaitReady().Must("status", "--output", "json")
		expect.Equal(t, "the group is a site", strings.Contains(status, `"site": true`), true)
	})
}
