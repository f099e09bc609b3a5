package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func startsWithTilde(path string) bool { return path == "~" || strings.HasPrefix(path, "~/") }

// expandHome replaces ~ at the beginning of a path by the user's home directory, if key is one that names a file or the
// data directory. A path stays as it is if a directory that is really named ~ has the file or the data: a node that
// works must not lose them. dir is the directory of the configuration file.
func expandHome(key, path, dir string) string {
	var literal string
	switch {
	case !startsWithTilde(path):
		return path
	case key == "storage.path":
		literal = path
	case strings.HasSuffix(key, "_file"), strings.HasSuffix(key, "_http_config"):
		literal = filepath.Join(dir, path)
	default:
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil || holdsData(literal) {
		return path
	}
	return filepath.Join(home, path[1:])
}

// holdsData says whether path is anything but missing or an empty directory.
func holdsData(path string) bool {
	entries, err := os.ReadDir(path)
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}
