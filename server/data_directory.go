package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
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

// explainOwner adds advice to an error about permissions, if a file of the data directory belongs to another user. That
// is usual after one `highlander run` as root.
func explainOwner(err error, dir string) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	dir, _ = filepath.Abs(dir) // the advice must work in any directory; Abs fails only if there is no working directory
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target // neither WalkDir nor chown -R follows a link
	}
	path, owner := findForeignFile(dir)
	if path == "" {
		return err
	}
	self := userName(os.Geteuid())
	group := strconv.Itoa(os.Getegid())
	if g, err := user.LookupGroupId(group); err == nil {
		group = g.Name
	}
	return fmt.Errorf("%w; %s belongs to user %s, and this node runs as user %s: give it the data directory with "+
		"`sudo chown -R %s %s`", err, path, userName(owner), self, humanize.ShellWord(self+":"+group), humanize.ShellWord(dir))
}

// findForeignFile returns the first file in dir, or dir itself, that is not owned by this process's user. path is empty
// if there is none.
func findForeignFile(dir string) (path string, owner int) {
	_ = filepath.WalkDir(dir, func(next string, _ fs.DirEntry, _ error) error { // unreadable files are skipped
		var stat syscall.Stat_t
		if syscall.Lstat(next, &stat) != nil || int(stat.Uid) == os.Geteuid() || filepath.Base(next) == "lost+found" {
			return nil
		}
		path, owner = next, int(stat.Uid)
		return fs.SkipAll
	})
	return path, owner
}

// userName returns the name of a user, or the number if it has none.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
