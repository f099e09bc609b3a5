package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// knownFile lists the destinations that a repair has found, if a lost entry may have registered another one. A repair
// usually runs without the node's configuration, so only the node's next start can tell.
const knownFile = "repaired-destinations.json"

// Complete is called before a node opens its data directory. If the last repair has missed a destination that the node
// is configured with, it writes the log once more, with a backlog for that destination, and returns its name.
// Otherwise the node would register it as a new one, which gets only what follows.
func Complete(ctx context.Context, o Options) (added []string, err error) {
	dir := o.Config.Storage.Path
	file := filepath.Join(dir, knownFile)
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var known []string
	if err == nil {
		err = json.Unmarshal(content, &known)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	for _, r := range o.Config.RemoteWrite {
		if !slices.Contains(known, r.Name) {
			added = append(added, r.Name)
		}
	}
	if len(added) > 0 {
		o.Force = true
		o.isSecondPass = true
		result, err := Run(ctx, o)
		if err != nil {
			return nil, fmt.Errorf("complete the repair for destination %s: %w", added[0], err)
		}
		if err := os.RemoveAll(result.Aside); err != nil { // the new log has all of it
			return nil, err
		}
	}
	return added, errors.Join(os.Remove(file), syncDir(dir))
}
