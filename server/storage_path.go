package server

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
)

// packagedData is the storage.path that `cluster init` writes, also for a container or for highlander@.service.
const packagedData = "/var/lib/highlander"

// findOverriddenPath returns the storage.path of the configuration file if a flag or a variable makes the node use
// another directory, as the packaged unit does. Otherwise it returns "".
func (o *Options) findOverriddenPath() string {
	if o.ConfigFile == "" || o.Overrides == nil {
		return ""
	}
	named, err := config.LoadStoragePath(o.ConfigFile, o.ExpandEnv)
	// Nobody has chosen the path in a copy of `highlander config default`, or in a file from `cluster init`.
	if err != nil || named == "" || named == config.Default().Storage.Path || named == packagedData {
		return ""
	}
	trial := config.Default()
	trial.Storage.Path = named
	if err := o.Overrides(&trial); err != nil || isSameDirectory(named, trial.Storage.Path) {
		return ""
	}
	return named
}

// isSameDirectory also recognizes symbolic links and bind mounts.
func isSameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	if errA != nil || errB != nil {
		return filepath.Clean(a) == filepath.Clean(b)
	}
	return os.SameFile(infoA, infoB)
}

// checkDataNotMoved returns an error if the node would start empty, while its data is in the directory that the
// configuration file names.
func (o *Options) checkDataNotMoved() error {
	named, used := o.findOverriddenPath(), o.Config.Storage.Path
	if named == "" || cluster.HasNode(used) || !holdsNode(named, o.Config.Node.ID) {
		return nil
	}
	return fmt.Errorf("this node's data is in %s, the storage.path of %s, but --storage.path or "+
		"HIGHLANDER_STORAGE_PATH selects %s, which has no data: mount the data there, or change that setting "+
		"(the systemd unit sets the flag); to start an empty node, remove storage.path from the file",
		named, o.ConfigFile, used)
}

// holdsNode reports whether a directory has the data of the named node. An empty name matches any node.
func holdsNode(dir, name string) bool {
	var id cluster.Identity
	content, err := os.ReadFile(filepath.Join(dir, "node.json"))
	if err != nil || json.Unmarshal(content, &id) != nil {
		return cluster.HasNode(dir) // a copy may have the wrong owner
	}
	return name == "" || name == id.Name
}
