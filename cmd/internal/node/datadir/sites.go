package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/fsm"
)

// sitesFile lists the groups whose sender is another highlander. Releases up to 1.8.0 ignore it.
const sitesFile = "sites.json"

// ReadSites returns the groups that WriteSites has saved, or none if it was never called.
func ReadSites(dir string) (sites []fsm.GroupID, err error) {
	path := filepath.Join(dir, sitesFile)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(content, &sites); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return sites, nil
}

// WriteSites replaces the list of groups whose sender is another highlander. A crash leaves the old or the new list.
func WriteSites(dir string, sites []fsm.GroupID) error {
	content, err := json.Marshal(sites)
	if err != nil {
		return err
	}
	return raftstore.ReplaceFile(filepath.Join(dir, sitesFile), append(content, '\n'))
}
