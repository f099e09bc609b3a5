package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/highlander-io/highlander/wal"
)

const (
	// shrunkFile is an empty file in the data directory that keeps shrinkage.isConfirmed across a restart.
	shrunkFile = "disk-shrunk"
	// confirmAfter outlasts the moment in which a segment that is being created or deleted looks like another file.
	confirmAfter = 2 * time.Second
)

// usage is what one check has found out about the log's share of the disk. Sizes are in bytes.
type usage struct {
	backlog int64
	files   int64 // the log's files, without what is retained for replays
	space   int64 // what the log's files may take; only other files change it

	isShort        bool // the disk is full, as opposed to the log being at storage.max_bytes
	isUnusable     bool
	refusesEntries bool
	hasCaughtUp    bool
	neverDrops     bool // a full log rejects writes, so the backlog needs no protection
}

// shrinkage tells a disk that other files are taking over from one that the backlog has filled. If another file grows
// by 1 MiB/s, each single shortage is small enough for a drop to end it, until the whole backlog is gone.
type shrinkage struct {
	fitted       usage // at the largest backlog that has fitted since the space was last half empty
	knowsBacklog bool  // the node has caught up since it started
	since        time.Time
	isConfirmed  bool
}

// update reports whether the disk is full and has shrunk. Once confirmed, that lasts until the cluster's whole log fits
// again. Otherwise, freeing a little space would cause the backlog to be dropped down to that space.
func (s *shrinkage) update(u usage, now time.Time) bool {
	if u.hasCaughtUp && !s.knowsBacklog {
		s.knowsBacklog = true
		s.fitted.backlog = min(s.fitted.backlog, u.backlog)
	}
	if !u.isShort && u.hasCaughtUp {
		s.isConfirmed = false
		if u.backlog >= s.fitted.backlog || u.backlog < u.space/2 {
			s.fitted = u
		}
	}
	if !u.isShort || !s.looksShrunk(u) {
		s.since = now
		return u.isShort && s.isConfirmed
	}
	s.isConfirmed = s.isConfirmed || now.Sub(s.since) >= confirmAfter
	return true
}

func (s *shrinkage) looksShrunk(u usage) bool {
	if !s.knowsBacklog {
		return u.refusesEntries // any full disk looks unusable until the log is applied
	}
	if u.neverDrops {
		return u.isUnusable
	}
	taken := s.fitted.files - u.space
	// The log frees space in large steps, so drops can run ahead of the other files. After a quarter of the backlog,
	// another drop could exceed a third. A few blocks of other files are no reason, or every small disk would qualify.
	hasLostQuarter := taken >= s.fitted.backlog/20 && u.backlog < s.fitted.backlog/4*3
	return u.isUnusable || taken > s.fitted.backlog/5 || hasLostQuarter
}

func (s *Storage) measureUsage(now State, log wal.Info) usage {
	return usage{
		backlog: int64(min(s.options.NeededBytes(), uint64(max(log.Bytes-now.RetainedBytes, 0)))),
		files:   log.DiskBytes - now.RetainedBytes,
		space:   log.DiskBytes + s.roomOnDisk(now),

		isShort:        now.Full != "" && (now.Scarce || s.missingOnDisk(now) > 0),
		isUnusable:     now.Shortage.IsUnusable,
		refusesEntries: now.Shortage.RefusesEntries,
		hasCaughtUp:    s.options.HasCaughtUp == nil || s.options.HasCaughtUp(),
		neverDrops:     s.options.MayDrop != nil && !s.options.MayDrop(),
	}
}

// restoreShrinkage assumes that the log's entries have fitted before the restart, except for the last segment, whose
// allocation may have filled the disk. What a raised storage.min_free_bytes takes is not taken by other files.
func (s *Storage) restoreShrinkage() {
	_, err := os.Stat(filepath.Join(s.options.Dir, shrunkFile))
	s.isMarked = err == nil
	log := s.options.Log.Info()
	s.restoreMinFree()
	raised := max(0, s.options.MinFreeBytes-s.savedMinFree)
	fitted := usage{backlog: log.Bytes, files: log.Bytes - log.TailBytes - raised}
	s.shrinkage = shrinkage{isConfirmed: s.isMarked, fitted: fitted}
}

// saveShrinkage creates or removes shrunkFile. If that fails, the next check retries.
func (s *Storage) saveShrinkage() {
	if s.isMarked == s.shrinkage.isConfirmed {
		return
	}
	path := filepath.Join(s.options.Dir, shrunkFile)
	if s.isMarked {
		err := os.Remove(path)
		s.isMarked = err != nil && !errors.Is(err, fs.ErrNotExist)
		return
	}
	err := os.WriteFile(path, nil, 0o600)
	if err != nil { // a full XFS refuses even an empty file, but allows another name for an existing one
		err = os.Link(filepath.Join(s.options.Dir, "lock"), path)
	}
	s.isMarked = err == nil
}

// minFreeFile has the storage.min_free_bytes with which the log has last fitted on the disk, as a decimal number. After
// a restart, it tells a raised setting from other files that have grown meanwhile.
const minFreeFile = "min-free-bytes"

// restoreMinFree sets savedMinFree. Without a valid file, the setting counts as unchanged, which drops no samples.
func (s *Storage) restoreMinFree() {
	content, _ := os.ReadFile(filepath.Join(s.options.Dir, minFreeFile)) // a missing file is as invalid as an empty one
	saved, err := strconv.ParseInt(strings.TrimSpace(string(content)), 10, 64)
	if err != nil || saved < 0 {
		s.savedMinFree = s.options.MinFreeBytes
		s.writeMinFree()
		return
	}
	s.savedMinFree = saved
}

// saveMinFree records a changed setting once the log fits with it. Until then, another restart must still find the
// earlier value.
func (s *Storage) saveMinFree(u usage) {
	if s.savedMinFree != s.options.MinFreeBytes && !u.isShort && u.hasCaughtUp {
		s.savedMinFree = s.options.MinFreeBytes
		s.writeMinFree()
	}
}

func (s *Storage) writeMinFree() {
	content := strconv.FormatInt(s.savedMinFree, 10) + "\n"
	if err := os.WriteFile(filepath.Join(s.options.Dir, minFreeFile), []byte(content), 0o600); err != nil {
		s.options.Logger.Debug("cannot record storage.min_free_bytes", "err", err)
	}
}
