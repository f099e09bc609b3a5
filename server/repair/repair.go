package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/wal"
)

// Names of subdirectories in a data directory. Renaming buildingDir to builtDir commits the repair.
const (
	buildingDir = "repairing"
	builtDir    = "repaired"
	asideDir    = "damaged" // within builtDir; finally moved to the data directory, with a timestamp
)

var (
	// newFiles are the files that a repair writes. The last two are written only if needed.
	newFiles = []string{"wal", "raft.db", "node.json", datadir.LossFile, knownFile}
	// obsoleteFiles belong to the old state, and are not replaced.
	obsoleteFiles = []string{"snapshots", "standby-buffer", "standby-buffer.saved"}
)

// Options are the settings of a repair.
type Options struct {
	// Config names the data directory. Its node settings and destinations are used if the directory has lost them.
	Config       *config.Config
	SegmentBytes int64
	Force        bool // repair even a node of a cluster, or a directory that seems intact
	Now          time.Time

	isSecondPass bool // see Complete
}

// IsInterrupted reports whether a repair stopped while it was replacing the files in dir. No node may start on such a
// directory.
func IsInterrupted(dir string) bool { return exists(dir, builtDir) }

func exists(path ...string) bool {
	_, err := os.Lstat(filepath.Join(path...))
	return err == nil
}

// Run repairs the data directory of a stopped node. After an error or a crash nothing is lost, and it can be called again.
func Run(ctx context.Context, o Options) (result api.Repair, err error) {
	dir := o.Config.Storage.Path
	lock, err := cluster.LockDir(dir)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	result.Resumed = IsInterrupted(dir)
	if !result.Resumed {
		if result, err = o.build(ctx); err != nil {
			return result, errors.Join(fmt.Errorf("%w; nothing was changed", err), os.RemoveAll(filepath.Join(dir, buildingDir)))
		}
	}
	result.Aside = filepath.Join(dir, asideDir+o.Now.UTC().Format("-20060102-150405"))
	if o.isSecondPass {
		result.Aside += "-repaired" // the first pass may have ended within the same second
	}
	return result, swap(dir, result.Aside)
}

// build writes the new files to buildingDir, and commits them by renaming it to builtDir. Without Force, it refuses a
// node of a cluster, which should get its data from the others, and a directory without damage.
func (o *Options) build(ctx context.Context) (api.Repair, error) {
	dir := o.Config.Storage.Path
	old, err := readDir(ctx, dir)
	if err != nil {
		return api.Repair{}, err
	}
	id, errIdentity := cluster.PeekIdentity(dir)
	switch isOfCluster := len(old.nodes) > 1 || len(o.Config.Cluster.Join) > 0; {
	case o.Force:
	case isOfCluster:
		return api.Repair{}, fmt.Errorf("this node belongs to a cluster, and a repair would create a second cluster: move %s away "+
			"and start the node empty, with cluster.join; then it gets its data from the others. If no other node has "+
			"the data, add --force", humanize.ShellWord(dir))
	case errIdentity == nil && isUndamaged(dir, id, old):
		return api.Repair{}, errors.New("no damage was found; to rebuild the directory anyway, add --force")
	}
	o.completeSettings(old)
	if err := o.completeDestinations(old); err != nil {
		return api.Repair{}, err
	}
	own := cluster.NodeStatus{Address: cmp.Or(o.Config.Cluster.AdvertiseAddress, o.Config.Cluster.BindAddress)}
	if len(old.nodes) == 1 {
		own = old.nodes[0]
	}
	own.Name = cmp.Or(id.Name, own.Name, o.Config.Node.ID)
	result, err := o.writeDir(ctx, filepath.Join(dir, buildingDir), own, old)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = fmt.Errorf("%w: a repair needs room for a second copy of the log; free that much, or repair a copy of the "+
			"directory on a larger disk", err)
	}
	if err == nil {
		err = move(filepath.Join(dir, buildingDir), filepath.Join(dir, builtDir))
	}
	return result, err
}

// isUndamaged reports whether a node would find no damage in a directory: the log passes its checks, no entry is lost,
// the log reaches at least to the snapshot, and Raft's stored term and vote match the log and the node's identity.
func isUndamaged(dir string, id cluster.Identity, old *survey) bool {
	report, err := wal.Verify(old.logDir)
	return err == nil && len(report.Problems) == 0 && len(old.lost) == 0 && old.last > 0 && old.last >= old.snapshot &&
		cluster.CheckVote(dir, id, old.lastTerm) == nil
}

// completeSettings supplies a feature level and a retention if their entries were lost. Without them, the new log would
// delete the batches that the old log kept for a replay. A retention needs level 2. So if the level is 0 and a lost
// entry may have raised it, level 2 is assumed.
func (o *Options) completeSettings(old *survey) {
	if !old.isExact && old.level == 0 {
		old.level = fsm.Level2
	}
	if storage := o.Config.Storage; old.retention.MaxBytes == 0 {
		old.retention.Duration, old.retention.MaxBytes = time.Duration(storage.Retention).Milliseconds(), uint64(storage.MaxBytes/2)
	}
}

// completeDestinations adds the destinations and URLs from the configuration that lost entries may have registered. It
// returns an error if entries are lost and no destination is known, or if one from a flag has no URL. The new log could
// not deliver its backlog then.
func (o *Options) completeDestinations(old *survey) error {
	for _, r := range o.Config.RemoteWrite {
		if !old.isExact || o.isSecondPass {
			d := old.destination(r.Name)
			d.URL = cmp.Or(d.URL, config.RedactURL(r.URL))
		}
	}
	isKnown := old.isExact || len(old.destinations) > 0
	for name, d := range old.destinations {
		// A destination from the configuration file gets its URL when the node starts. A destination from a flag would
		// be blocked without its URL, as if the URL had changed.
		isKnown = isKnown && (d.URL != "" || !strings.HasPrefix(name, "remote-"))
	}
	if !isKnown {
		return errors.New("the entries that name the destinations are lost: add the --config.file or --remote-write.url " +
			"that the node runs with")
	}
	return nil
}

// writeDir writes a whole data directory for a new cluster whose only node is own. It returns the figures for the
// operator's report.
func (o *Options) writeDir(ctx context.Context, dir string, own cluster.NodeStatus, old *survey) (result api.Repair, err error) {
	if err := os.RemoveAll(dir); err != nil { // an interrupted attempt has left it
		return result, err
	}
	first, err := cluster.FoundAlone(dir, own.Name, own.Address)
	if err != nil {
		return result, err
	}
	ignore := func(error) {} // StoreLogs returns the same error
	log, err := wal.Open(wal.Options{Dir: filepath.Join(dir, "wal"), SegmentBytes: o.SegmentBytes, CacheBytes: -1, Fatal: ignore})
	if err != nil {
		return result, err
	}
	all, loss := old.describeLoss(o.Now)
	built, err := rebuild(ctx, old, log, first, o.Now.UnixMilli(), loss, own.Name)
	result = api.Repair{Batches: built.batches, Backlogs: map[string]uint64{}}
	result.LostEntries = all
	result.LostUndelivered = loss.Entries
	result.MissingFrom = loss.From
	result.MissingTo = loss.To
	for _, d := range built.state.Destinations() {
		result.Backlogs[d.Name] = d.Backlog.Samples
	}
	err = errors.Join(err, log.Close(), o.writeNotes(dir, old, loss))
	return result, errors.Join(err, os.Mkdir(filepath.Join(dir, asideDir), 0o750), syncDir(dir))
}

// writeNotes writes two files with what the new log cannot record about the repair. If entries were lost, knownFile
// lists the destinations that were found, so that the next start can add a missing one. If undelivered entries were
// lost, the loss file describes them for the status, together with a recent earlier loss.
func (o *Options) writeNotes(dir string, old *survey, loss datadir.Loss) error {
	if !old.isExact {
		if err := writeJSON(filepath.Join(dir, knownFile), slices.Sorted(maps.Keys(old.destinations))); err != nil {
			return err
		}
	}
	if loss.Entries == 0 {
		return nil
	}
	earlier, _ := datadir.ReadLoss(o.Config.Storage.Path) // one that is damaged too must not stop a repair
	if earlier.IsShown(o.Now) {
		loss = joinLosses(earlier, loss)
	}
	return writeJSON(filepath.Join(dir, datadir.LossFile), loss)
}

// writeJSON writes value to a new file, and syncs the file.
func writeJSON[T datadir.Loss | []string](path string, value T) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(value), file.Sync(), file.Close())
}

// swap moves the old files aside and the new files into place. It is safe to run again after an interruption at any
// point.
func swap(dir, aside string) error {
	built := filepath.Join(dir, builtDir)
	if exists(built, asideDir) {
		for _, name := range slices.Concat(obsoleteFiles, newFiles) {
			if slices.Contains(newFiles, name) && !exists(built, name) {
				continue // it is in its place already
			}
			err := move(filepath.Join(dir, name), filepath.Join(built, asideDir, name))
			if err == nil {
				err = move(filepath.Join(built, name), filepath.Join(dir, name))
			}
			if err != nil {
				return err
			}
		}
		if err := move(filepath.Join(built, asideDir), aside); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(built), syncDir(dir))
}

// move renames a file durably, if it exists.
func move(from, to string) error {
	if err := os.Rename(from, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(to)), syncDir(filepath.Dir(from)))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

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
