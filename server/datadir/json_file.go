package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/highlander-io/highlander/cluster/raftstore"
)

// readJSON returns the value in a file, or the zero value if the file does not exist.
func readJSON[T any](path string) (T, error) {
	var value, none T
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	if err := json.Unmarshal(content, &value); err != nil {
		return none, fmt.Errorf("read %s: %w", path, err)
	}
	return value, nil
}

// writeJSON replaces a file. A crash leaves the old or the new value.
func writeJSON[T any](path string, value T) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return raftstore.ReplaceFile(path, append(content, '\n'))
}
