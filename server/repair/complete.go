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

// knownFile lists the destinations that a repair found. It is written if a lost entry may have registered another
// destination. A repair usually runs without the node's configuration, so a missing destination can be detected only at
// the node's next start.
const knownFile = "repaired-destinations.json"

// Complete is called before a node opens its data directory. If the last repair missed configured destinations,
// Complete rewrites the log with a backlog for them, and returns their names. Otherwise the node would register them as
// new destinations, which receive only later samples.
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
