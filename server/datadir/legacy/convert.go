package legacy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/wal"
)

// Names in a data directory.
const (
	voteFile     = "vote" // only 0.1.0 has it, and does not start without it
	termFile     = "raft.db"
	snapshotsDir = "snapshots"
	logDir       = "wal"
	stagingDir   = "converting" // holds the new files until they replace the old ones
)

// Options are the settings of a conversion. All are required.
type Options struct {
	SegmentBytes int64 // size of a segment of the new log
	FreeBytes    func(dir string) (int64, error)
	Logger       *slog.Logger
}

// conversion is one attempt to convert a directory. It has two phases. The commit point between them is a single
// rename, which moves the file "vote" into the staging directory.
//
//	before  The old files count, and 0.1.0 can still run on them. The next attempt begins again.
//	after   The new files count, and 0.1.0 refuses the directory. The next attempt completes the swap.
type conversion struct {
	Options
	dir, staging string
	id           cluster.Identity
}

// Found reports whether a data directory needs Convert. It writes nothing. That is the case if it has the file "vote"
// of 0.1.0 or an unfinished conversion, or if it has no raft.db but does have snapshots or a log of 0.1.0.
func Found(dir string) bool {
	if exists(dir, voteFile) || exists(dir, stagingDir) {
		return true
	}
	snapshots, _ := snapshotNames(dir) // a directory that cannot be read is reported when it is opened
	return !exists(dir, termFile) && (len(snapshots) > 0 || exists(dir, logDir, "end"))
}

func exists(path ...string) bool {
	_, err := os.Lstat(filepath.Join(path...))
	return err == nil
}

// Convert converts a data directory of 0.1.0, and does nothing with any other. After an error or a crash nothing is
// lost, and it can be called again.
func Convert(ctx context.Context, dir *cluster.Dir, options Options) error {
	if !Found(dir.Path()) {
		return nil
	}
	c := &conversion{options, dir.Path(), filepath.Join(dir.Path(), stagingDir), dir.Identity()}
	if err := c.run(ctx); err != nil {
		return fmt.Errorf("convert data directory %s from highlander 0.1.0: %w", c.dir, err)
	}
	return nil
}

// run stages the new files, commits them, and swaps them in. If the staging directory already has the file "vote", an
// earlier attempt has committed, and only the swap remains.
func (c *conversion) run(ctx context.Context) error {
	began := time.Now()
	if !exists(c.staging, voteFile) {
		if done, err := c.repairNewDir(); done || err != nil {
			return err
		}
		if err := c.stage(ctx); err != nil {
			return errors.Join(fmt.Errorf("%w; the old files are unchanged", err), os.RemoveAll(c.staging))
		}
		if err := c.commit(); err != nil {
			return err
		}
	}
	if err := c.checkNotRevived(); err != nil {
		return err
	}
	if err := c.swap(); err != nil {
		return err
	}
	c.Logger.Info("converted the data directory; highlander 0.1.0 cannot open it any more", "duration", time.Since(began))
	_, err := c.repairNewDir() // 0.1.0 may have been started during an interrupted swap
	return err
}

// repairNewDir handles a directory whose log already has the new format, and returns done == false for any other. If
// 0.1.0 was started on such a directory by mistake, it has moved Raft's term and vote from raft.db into its own file
// "vote" (adopted). repairNewDir moves them back. It always removes the staging directory.
func (c *conversion) repairNewDir() (done bool, err error) {
	if err := os.RemoveAll(c.staging); err != nil { // an earlier attempt has left it, unfinished or empty
		return false, err
	}
	if !Found(c.dir) {
		return true, nil
	}
	vote, adopted, err := readVote(c.dir)
	if err != nil || !adopted {
		return false, nil
	}
	if isOld, err := c.hasOldFormat(); isOld || err != nil { // `cluster recover` of 1.0.0 writes raft.db beside an old log
		return false, err
	}
	c.Logger.Warn("highlander 0.1.0 was started on this directory after its conversion; restoring raft.db")
	if err := cluster.WriteVote(c.dir, vote); err != nil {
		return true, err
	}
	return true, errors.Join(os.Remove(filepath.Join(c.dir, voteFile)), syncDir(c.dir))
}

// hasOldFormat reports whether the snapshots or the log have the format of 0.1.0, whose commands are JSON. Batches and
// dead letters are binary in both formats, so the first command of another kind decides.
func (c *conversion) hasOldFormat() (isOld bool, err error) {
	if snapshots, err := snapshotNames(c.dir); len(snapshots) > 0 || err != nil {
		return true, err
	}
	decided := errors.New("decided")
	err = wal.Dump(filepath.Join(c.dir, logDir), 0, 0, func(e wal.Entry) error {
		kind, err := fsm.PeekKind(e.Data)
		if e.Type != raft.LogCommand || err != nil || kind == fsm.KindBatch || kind == fsm.KindDeadLetter {
			return nil //nolint:nilerr // such an entry does not tell
		}
		isOld = bytes.HasPrefix(e.Data[2:], []byte("{")) && json.Valid(e.Data[2:])
		return decided
	})
	if errors.Is(err, decided) {
		err = nil
	}
	return isOld, err
}

// checkNotRevived returns an error if `cluster recover` of 0.1.0 has put the old files back into use after the
// conversion was committed. The old and the staged log may then each contain samples that the other does not. The
// commit moves the file "vote" away, so this has happened if that file exists again while the staged log is still
// there. The file does not count if 0.1.0 has merely copied it from raft.db (adopted).
func (c *conversion) checkNotRevived() error {
	if _, adopted, err := readVote(c.dir); err != nil || adopted || !exists(c.staging, logDir) {
		return nil //nolint:nilerr // the file is missing, as it should be
	}
	return fmt.Errorf("0.1.0 has used the directory after an interrupted conversion, and nothing was changed: "+
		"move %s away to convert the log of 0.1.0 again, or move %s away to continue with the converted log",
		c.staging, filepath.Join(c.dir, voteFile))
}

// stage writes the new files into the staging directory, and makes them durable.
func (c *conversion) stage(ctx context.Context) error {
	if err := c.checkReplaceable(); err != nil {
		return err
	}
	if !c.id.HasEntries { // nothing in the log was acknowledged, but the node may have voted
		return errors.Join(os.MkdirAll(filepath.Join(c.staging, logDir), 0o750),
			os.Mkdir(filepath.Join(c.staging, snapshotsDir), 0o750), c.copyVote(0), syncDir(c.staging))
	}
	old, err := wal.Inspect(filepath.Join(c.dir, logDir))
	if err != nil {
		return err
	}
	c.Logger.Info("converting the data directory from highlander 0.1.0; the node starts when that is done",
		"dir", c.dir, "first_index", old.FirstIndex, "last_index", old.LastIndex, "bytes", old.Bytes)
	err = c.checkRoom(old.Bytes)
	if err == nil {
		err = os.MkdirAll(filepath.Join(c.staging, snapshotsDir), 0o750)
	}
	var lastTerm uint64
	if err == nil {
		lastTerm, err = c.copyLog(ctx, old)
	}
	if err == nil {
		err = errors.Join(c.copyVote(lastTerm), syncDir(c.staging))
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w: the conversion needs about %d MiB for a copy of the log; free that much and start again, "+
			"or run 0.1.0 until it has delivered its backlog", err, (c.neededBytes(old.Bytes)+1<<20)>>20)
	}
	return err
}

// checkReplaceable returns an error if a rename cannot replace the directory of the log or of the snapshots.
func (c *conversion) checkReplaceable() error {
	var parent, child unix.Stat_t
	for _, name := range []string{logDir, snapshotsDir} {
		if unix.Stat(c.dir, &parent) == nil && unix.Lstat(filepath.Join(c.dir, name), &child) == nil &&
			(child.Mode&unix.S_IFMT != unix.S_IFDIR || child.Dev != parent.Dev) {
			return fmt.Errorf("%s is a link or a mount point: move its files into a plain directory for the conversion", name)
		}
	}
	return nil
}

// neededBytes estimates the disk space of the new files: the log with its last and a spare segment, and the snapshots.
func (c *conversion) neededBytes(logBytes int64) int64 {
	needed := logBytes + logBytes/32 + 2*c.SegmentBytes
	names, _ := snapshotNames(c.dir)
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(c.dir, snapshotsDir, name)); err == nil {
			needed += info.Size()
		}
	}
	return needed
}

// checkRoom returns ENOSPC if the copy is certain to fill the disk, which other programs may use as well.
func (c *conversion) checkRoom(logBytes int64) error {
	if free, err := c.FreeBytes(c.dir); err == nil && free < logBytes {
		return unix.ENOSPC
	}
	return nil
}

// copyVote writes the new file of term and vote. lastTerm is the term of the log's last entry. A vote that belongs to
// another cluster than the node's identity is replaced by lastTerm without a vote.
func (c *conversion) copyVote(lastTerm uint64) error {
	vote, _, err := readVote(c.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, errChecksum):
		return nil // the node reports the missing file as damage, and `cluster recover` keeps the backlog
	case err != nil:
		return err
	case vote.Cluster != c.id.Cluster && exists(c.dir, termFile):
		// `cluster recover` of 1.0.0 has made this node a new cluster of one, without converting its log.
		vote = cluster.Vote{Cluster: c.id.Cluster, Term: lastTerm}
	}
	return cluster.WriteVote(c.staging, vote)
}

// commit makes the staged files the valid ones, by moving the file "vote" into the staging directory.
func (c *conversion) commit() error {
	mark := filepath.Join(c.staging, voteFile)
	err := syncDir(c.dir) // the staging directory's own name
	if err == nil {
		err = os.Rename(filepath.Join(c.dir, voteFile), mark)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = os.WriteFile(mark, nil, 0o640)
	}
	return errors.Join(err, syncDir(c.staging), syncDir(c.dir))
}

// swap replaces the old files by the new ones. It can be repeated from any point.
func (c *conversion) swap() error {
	for _, name := range []string{logDir, snapshotsDir, termFile} {
		if !exists(c.staging, name) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.dir, name)); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(c.staging, name), filepath.Join(c.dir, name)); err != nil {
			return err
		}
	}
	if err := errors.Join(syncDir(c.dir), syncDir(c.staging)); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(c.staging), syncDir(c.dir))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
