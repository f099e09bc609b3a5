package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/wal"
)

const (
	// storageInterval is how often the disk is checked and the limits of the log are enforced. At 100 MB/s, 10 MB are written between two
	// checks. That is far less than any sensible storage.min_free_bytes.
	storageInterval = 100 * time.Millisecond
	// refillInterval is how long to wait before the log is asked again to make a segment, after that has failed.
	refillInterval = time.Second
	// spareBytesMax bounds the spare file that is emptied when the disk is full.
	spareBytesMax = 16 << 20
	// derivedBytesMin is the smallest limit that is derived from the disk. If the disk has less room, storage.min_free_bytes protects it.
	derivedBytesMin = 64 * segmentBytesMin
)

// diskState is the result of one check of the disk.
type diskState struct {
	freeBytes  int64
	walBytes   int64
	scarce     bool      // the log could not get another segment
	full       string    // the limit that is reached, in words; empty if none is
	timeToFull float64   // seconds until a limit is reached at the present growth; +Inf if the backlog does not grow
	fillsSince time.Time // since when timeToFull is below fullSoon; zero if it is not
	nearlyFull bool
}

// storage watches the disk that holds the log, and notices when writes must be rejected. It also keeps a spare file. When the disk is full,
// it empties that file, so that cursors, votes and snapshots still have space.
type storage struct {
	dir           string
	maxBytes      int64
	minFreeBytes  int64
	log           segments
	backlogBytes  func() uint64
	neededBytes   func() uint64 // bytes of the log that destinations still need
	refilled      time.Time     // when the log was last asked to make a spare segment
	logger        *slog.Logger
	state         latest[diskState]
	growth        backlogGrowth
	spareReleased bool
}

// segments is the part of the log that storage uses.
type segments interface {
	Info() wal.Info
	SaveSpace(bool) // true when the disk has become full, false when it has room again
	RefillSpares()
}

// Open makes the spare file and checks the disk for the first time.
func (s *storage) Open(now time.Time) error {
	if err := s.fillSpareFile(); err != nil && !errors.Is(err, unix.ENOSPC) {
		return err
	}
	return s.checkDisk(now)
}

// State returns the result of the last check.
func (s *storage) State() diskState { return s.state.Load() }

// CheckStandbyRoom returns an error if requests of standbys must be rejected because the disk is short. They are rejected before those of
// current sources, because a standby keeps its samples and sends them again.
func (s *storage) CheckStandbyRoom() error {
	if free, reserve := s.State().freeBytes, s.minFreeBytes+s.minFreeBytes/4; free < reserve {
		return fmt.Errorf("%s are free on the disk, standbys need %s (storage.min_free_bytes and a quarter)", SizeText(free), SizeText(reserve))
	}
	return nil
}

func (s *storage) checkDisk(now time.Time) error {
	_, freeBytes, err := statDisk(s.dir)
	if err != nil {
		return err
	}
	info, previous := s.log.Info(), s.state.Load()
	wasFull := previous.full != ""
	next := diskState{freeBytes: freeBytes, walBytes: info.Bytes, scarce: info.Scarce}
	usedBytes := s.countUsedBytes(info.Bytes)
	next.full = s.findReachedLimit(next, usedBytes, wasFull)

	room := max(0, min(next.freeBytes-s.minFreeBytes, s.maxBytes-usedBytes))
	// The log is nearly full when less than a fifth of its room is left. It stays nearly full until a quarter is left again.
	all := room + usedBytes
	next.nearlyFull = room < all/5 || previous.nearlyFull && room < all/4
	// The size of the log does not show whether it will be full: it changes by whole segments while nothing is wrong.
	s.growth.addMeasurement(s.backlogBytes(), now)
	if next.full == "" {
		next.timeToFull = s.growth.secondsUntil(room)
	}
	if next.timeToFull < fullSoon.Seconds() {
		next.fillsSince = now
		if !previous.fillsSince.IsZero() {
			next.fillsSince = previous.fillsSince
		}
	}
	s.state.Store(next)
	s.resizeSpareFile(next)
	if next.scarce && now.Sub(s.refilled) >= refillInterval {
		s.refilled = now
		s.log.RefillSpares()
	}
	if (next.full != "") != wasFull {
		s.log.SaveSpace(!wasFull)
		if wasFull {
			s.logger.Debug("the disk has room again", "free_bytes", next.freeBytes, "wal_bytes", next.walBytes)
		} else {
			s.logger.Debug("the log has reached a limit of the disk", "reason", next.full, "free_bytes", next.freeBytes, "wal_bytes", next.walBytes)
		}
	}
	return nil
}

// countUsedBytes returns how much of storage.max_bytes the log uses. Entries that all destinations have use at most half. The log deletes
// its last entries only after new ones have come. So it could stay full for ever, for example after storage.max_bytes was lowered.
func (s *storage) countUsedBytes(walBytes int64) int64 {
	if half := s.maxBytes / 2; walBytes > half && s.neededBytes() <= uint64(half) {
		return half
	}
	return walBytes
}

// statDisk returns the size of the disk that holds dir, and how much of it is free.
func statDisk(dir string) (diskBytes, freeBytes int64, err error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, 0, fmt.Errorf("storage: statfs %s: %w", dir, err)
	}
	return int64(stat.Blocks) * stat.Bsize, int64(stat.Bavail) * stat.Bsize, nil
}

// resolveMaxBytes returns storage.max_bytes. If that is 0, it derives the limit of the log from the disk. The log must not be open yet,
// because the size of its segments depends on the limit.
func resolveMaxBytes(c config.Storage) (config.Bytes, error) {
	if c.MaxBytes > 0 {
		return c.MaxBytes, nil
	}
	diskBytes, freeBytes, err := statDisk(c.Path)
	if err != nil {
		return 0, err
	}
	if diskBytes == 0 {
		return 0, fmt.Errorf("the file system of %s does not say how large it is: set storage.max_bytes", c.Path)
	}
	files, err := os.ReadDir(filepath.Join(c.Path, "wal"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	logBytes := int64(0)
	for _, file := range files {
		info, err := file.Info()
		if err != nil {
			return 0, err
		}
		logBytes += info.Size()
	}
	return config.Bytes(deriveMaxBytes(diskBytes, freeBytes, logBytes)), nil
}

// deriveMaxBytes returns 80 % of the disk, or less if other files leave less room for the log. It returns whole MiB, which are easy to
// read.
func deriveMaxBytes(diskBytes, freeBytes, logBytes int64) int64 {
	return max(derivedBytesMin, min(diskBytes/5*4, freeBytes+logBytes)>>20<<20)
}

// findReachedLimit describes the limit that is reached. It returns an empty text if none is. A full disk needs a little more room than the
// limit before writes go on: otherwise the result would change all the time.
func (s *storage) findReachedLimit(now diskState, usedBytes int64, wasFull bool) string {
	slackFree, slackMax := int64(0), int64(0)
	if wasFull {
		slackFree, slackMax = s.minFreeBytes/16, s.maxBytes/64
	}
	switch {
	case usedBytes > s.maxBytes-slackMax:
		return fmt.Sprintf("the log has reached storage.max_bytes, which is %s", SizeText(s.maxBytes))
	case now.freeBytes < s.minFreeBytes+slackFree:
		return fmt.Sprintf("%s are free on the disk, storage.min_free_bytes is %s", SizeText(now.freeBytes), SizeText(s.minFreeBytes))
	case now.scarce: // the disk has a quota or no free inode, or storage.min_free_bytes is smaller than a segment
		return fmt.Sprintf("the disk has no room for another segment of the log, though %s are free", SizeText(now.freeBytes))
	}
	return ""
}

// resizeSpareFile empties the spare file when the disk is full, and fills it again when there is room.
func (s *storage) resizeSpareFile(now diskState) {
	size := s.spareBytes()
	switch {
	case !s.spareReleased && now.freeBytes < size/4:
		if err := os.Truncate(s.sparePath(), 0); err != nil {
			s.logger.Error("cannot empty the spare file, whose space is needed on a full disk", "err", err)
			return
		}
		s.spareReleased = true
		s.logger.Debug("disk has no room left, spare file released", "free_bytes", now.freeBytes, "spare_bytes", size)
	case s.spareReleased && now.freeBytes > 4*size:
		if err := s.fillSpareFile(); err == nil {
			s.logger.Debug("spare file filled again", "spare_bytes", size)
		}
	}
}

func (s *storage) sparePath() string { return filepath.Join(s.dir, "spare") }

// spareBytes returns the size of the spare file: a quarter of storage.min_free_bytes, but at least 1 MiB, and at most spareBytesMax.
func (s *storage) spareBytes() int64 { return min(spareBytesMax, max(s.minFreeBytes/4, 1<<20)) }

func (s *storage) fillSpareFile() (err error) {
	file, err := os.OpenFile(s.sparePath(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("storage: open spare file: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for {
		if err = unix.Fallocate(int(file.Fd()), 0, 0, s.spareBytes()); !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		s.spareReleased = true
		return errors.Join(fmt.Errorf("storage: allocate %d bytes for the spare file: %w", s.spareBytes(), err), file.Truncate(0))
	}
	s.spareReleased = false
	return nil
}
