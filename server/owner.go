package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/highlander-io/highlander/internal/humanize"
)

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
