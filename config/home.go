package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

func startsWithTilde(path string) bool { return path == "~" || strings.HasPrefix(path, "~/") }

// expandHome replaces a leading ~ in path with the user's home directory, if key names a file or the data directory. It
// leaves path unchanged if the file or data exists under a directory that is literally named ~, so that a working node
// does not lose it. dir is the directory of the configuration file.
func expandHome(key, path, dir string) string {
	var literal string
	switch {
	case !startsWithTilde(path):
		return path
	case key == "storage.path":
		literal = path
	case namesFile(key), strings.HasSuffix(key, "_http_config"):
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

// holdsData reports whether path exists and is not an empty directory. An unreadable path counts as holding data.
func holdsData(path string) bool {
	entries, err := os.ReadDir(path)
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}
