package datadir

import (
	"path/filepath"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
)

// sitesFile lists the groups whose sender is another highlander. Releases up to 1.8.0 ignore it.
const sitesFile = "sites.json"

// Site is a group whose sender is another highlander. Releases up to 1.12.0 read only the group.
type Site struct {
	fsm.GroupID
	Report *sitelink.Heard `json:"report,omitempty"`
}

// ReadSites returns the groups that WriteSites has saved, or none if it was never called.
func ReadSites(dir string) ([]Site, error) {
	return readJSON[[]Site](filepath.Join(dir, sitesFile))
}

// WriteSites replaces the list of groups whose sender is another highlander. A crash leaves the old or the new list.
func WriteSites(dir string, sites []Site) error {
	return writeJSON(filepath.Join(dir, sitesFile), sites)
}
