// Package disk tracks the free space for the log. Storage measures how full the disk is, and predicts when it will be
// full. Reserve decides which entries may use the log's last free space.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	segment        one file of the log, allocated in advance
//	scarce         describes a log that could not allocate its next segment
//	spare file     a file that only occupies space, and is emptied when the disk is full
//	retained       describes delivered entries that the log keeps only for replays
//	reserve        the last half segment of a log on a full disk, which is kept for Raft's own entries and for delivery
//	spare segment  an empty segment that the log has ready for when its last one is full
//	room           how many more bytes the log may take before writes are rejected
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/wal"
)

const (
	// CheckInterval is how often the disk is checked and the limits of the log are enforced. At 100 MB/s, 10 MB are written between two
	// checks. That is far less than any sensible storage.min_free_bytes.
	CheckInterval = 100 * time.Millisecond
	// refillInterval is how long to wait before the log is asked again to make a segment, after that has failed.
	refillInterval = time.Second
	// spareBytesMax bounds the spare file that is emptied when the disk is full.
	spareBytesMax = 16 << 20
	// FullSoon is how far in advance a full log is reported as a problem: enough time to act, even at night.
	FullSoon = 4 * time.Hour
	// SegmentBytesMin is the size of the smallest segments of the log.
	SegmentBytesMin = 1 << 20
	// DerivedBytesMin is the smallest limit that is derived from the disk. If the disk has less room, storage.min_free_bytes protects it.
	DerivedBytesMin = 64 * SegmentBytesMin
)

// State is the result of one check of the disk.
type State struct {
	FreeBytes  int64
	WALBytes   int64
	Scarce     bool    // the log could not get another segment
	Full       string  // the limit that is reached, in words; empty if none is
	TimeToFull float64 // seconds until a limit of the disk is reached at the present growth; +Inf if the backlog does not grow
	// TimeToLimit is the same for each destination with max_backlog_bytes.
	TimeToLimit map[string]float64
	FillsSince  time.Time // since when any of these times is below FullSoon; zero if none is
	NearlyFull  bool
	// TakenByOthers is true if the disk would be short of space even without a backlog, because other files use it.
	TakenByOthers bool
	// RetainedBytes is the part of WALBytes that is kept only for replays. It counts as free.
	RetainedBytes int64
	Capacity      int64    // the size of the log at which the storage is full
	Shortage      Shortage // zero unless Full is set
	WitnessState           // zero on a full node
}

// Options are the limits of a Storage, and what it needs of the node.
type Options struct {
	Dir          string
	MaxBytes     int64
	MinFreeBytes int64
	Log          Segments
	BacklogBytes func() uint64
	// LimitedBacklogs returns the backlogs that have their own limit, by destination. It may be nil.
	LimitedBacklogs func() map[string]LimitedBacklog
	// AwaitsDeadline reports whether the backlog is growing on purpose, because of batch_send_deadline. It may be nil.
	AwaitsDeadline func() bool
	NeededBytes    func() uint64 // bytes of the log that destinations still need
	RetainedBytes  func() uint64 // bytes of the log that are kept only for replays; nil: none
	Logger         *slog.Logger
	// HasCaughtUp reports whether this node has applied the leader's log, so that it knows the backlog. It may be nil.
	HasCaughtUp func() bool
	// MayDrop reports whether a full log drops its oldest samples. It may be nil, which means that it does.
	MayDrop func() bool
	Witness *Witness // nil on a full node
}

// Storage watches the disk that holds the log, and notices when writes must be rejected. It also keeps a spare file.
// When the disk is full, it empties that file, so that cursors, votes and snapshots still have space.
type Storage struct {
	options       Options
	fallocate     func(*os.File, int64) error
	maxBytes      atomic.Int64
	refilled      time.Time // when the log was last asked to make a spare segment
	state         periodic.Latest[State]
	growth        backlogGrowth
	limited       map[string]*backlogGrowth
	retained      retainedSpace
	spareReleased bool
	shrinkage     shrinkage
	isMarked      bool  // shrunkFile exists
	savedMinFree  int64 // see minFreeFile

	refusesEntries atomic.Bool // the log had no room for the leader's last entries
}

// Segments is the part of the log that storage uses.
type Segments interface {
	Info() wal.Info
	SaveSpace(bool) // true when the disk has become full, false when it has room again
	RefillSpares()
}

// Open makes the spare file and checks the disk for the first time.
func Open(options Options, now time.Time) (*Storage, error) { return open(options, now, fallocate) }

func open(options Options, now time.Time, fallocate func(*os.File, int64) error) (*Storage, error) {
	if options.Witness != nil {
		options = options.Witness.narrow(options)
	}
	s := &Storage{options: options, fallocate: fallocate}
	s.SetMaxBytes(options.MaxBytes)
	s.restoreShrinkage()
	if err := s.fillSpareFile(); err != nil && !IsFull(err) {
		return nil, err
	}
	return s, s.Check(now)
}

// MaxBytes returns the size of the log at which writes are rejected.
func (s *Storage) MaxBytes() int64 { return s.maxBytes.Load() }

// SetMaxBytes changes MaxBytes, starting with the next check.
func (s *Storage) SetMaxBytes(bytes int64) { s.maxBytes.Store(bytes) }

// LimitFor returns the size limit of the open log under the configuration c: storage.max_bytes if that is set, and
// otherwise a share of the disk, for which the log's present size counts as available space.
func (s *Storage) LimitFor(c config.Storage) (config.Bytes, error) {
	if c.MaxBytes > 0 {
		return c.MaxBytes, nil
	}
	return limitOnDisk(c, s.options.Log.Info().Bytes)
}

// ForgetGrowth restarts the measurement of the backlog's growth. Only the goroutine that calls Check may call it.
func (s *Storage) ForgetGrowth() {
	s.growth = backlogGrowth{}
	s.limited = nil
}

// State returns the result of the last check.
func (s *Storage) State() State { return s.state.Load() }

// CheckStandbyRoom returns an error if requests from standbys must be rejected because disk space is low. They are
// rejected earlier than requests from current sources, because a standby keeps its samples and sends them again.
func (s *Storage) CheckStandbyRoom() error {
	now := s.State()
	if free, reserve := now.FreeBytes, s.standbyReserve(); free+min(now.RetainedBytes, free) < reserve {
		return fmt.Errorf("%s are free on the disk, standbys need %s (1.25 times storage.min_free_bytes)", humanize.Size(free), humanize.Size(reserve))
	}
	return nil
}

// Check looks at the disk and the log, and stores the result for State. It decides whether a limit is reached, and
// forecasts when one will be. It also acts on the result: it empties or refills the spare file, asks the log to retry a
// segment that it could not allocate (Scarce), and tells the log when to save space.
func (s *Storage) Check(now time.Time) error {
	freeBytes, err := FreeBytes(s.options.Dir)
	if err != nil {
		return err
	}
	info, previous := s.options.Log.Info(), s.state.Load()
	wasFull := previous.Full != ""
	next := State{FreeBytes: freeBytes, WALBytes: info.Bytes, Scarce: info.Scarce}
	if s.options.RetainedBytes != nil {
		next.RetainedBytes = s.retained.update(int64(s.options.RetainedBytes()), info.Bytes, now)
	}
	usedBytes := s.countUsedBytes(info.Bytes - next.RetainedBytes)
	next.Full = s.findReachedLimit(next, usedBytes, wasFull)
	next.Capacity = s.capacity(next)
	if w := s.options.Witness; w != nil {
		next.WitnessState = w.check(next, previous.WitnessState, now)
	}
	if next.Full != "" {
		next.Shortage = s.measureShortage(next, info, usedBytes)
	}
	used := s.measureUsage(next, info)
	next.Shortage.HasShrunk = s.shrinkage.update(used, now)

	room := max(0, min(next.FreeBytes+next.RetainedBytes-s.options.MinFreeBytes, s.MaxBytes()-usedBytes))
	// The log is nearly full when less than a fifth of its room is left. It stays nearly full until a quarter is left again.
	all := room + usedBytes
	next.NearlyFull = room < all/5 || previous.NearlyFull && room < all/4
	next.TakenByOthers = s.isTakenByOthers(next, usedBytes)
	// The size of the log does not show whether it will be full: it changes by whole segments while nothing is wrong.
	if s.options.AwaitsDeadline != nil && s.options.AwaitsDeadline() {
		s.ForgetGrowth()
	}
	s.growth.addMeasurement(s.options.BacklogBytes(), now)
	if next.Full == "" {
		next.TimeToFull = s.growth.secondsUntil(room)
	}
	next.TimeToLimit = s.forecastLimited(now)
	if next.TimeToNearestLimit() < FullSoon.Seconds() {
		next.FillsSince = now
		if !previous.FillsSince.IsZero() {
			next.FillsSince = previous.FillsSince
		}
	}
	s.state.Store(next)
	s.resizeSpareFile(next)
	s.saveShrinkage()
	s.saveMinFree(used)
	if next.Scarce && now.Sub(s.refilled) >= refillInterval {
		s.refilled = now
		s.options.Log.RefillSpares()
	}
	if (next.Full != "") != wasFull {
		s.options.Log.SaveSpace(!wasFull)
		if wasFull {
			s.options.Logger.Debug("the disk has room again", "free_bytes", next.FreeBytes, "wal_bytes", next.WALBytes)
		} else {
			s.options.Logger.Debug("the log has reached a limit of the disk", "reason", next.Full, "free_bytes", next.FreeBytes, "wal_bytes", next.WALBytes)
		}
	}
	return nil
}

// isTakenByOthers reports whether the disk limits the log, and delivering every backlog would not free enough of it.
// The shortage is then caused by other files, so the operator must free the disk rather than fix a destination.
// usedBytes is the part of the log that counts against storage.max_bytes.
func (s *Storage) isTakenByOthers(now State, usedBytes int64) bool {
	room := now.FreeBytes + now.RetainedBytes - s.options.MinFreeBytes
	if now.Scarce {
		room = min(room, 0)
	}
	if room >= s.MaxBytes()-usedBytes && !now.Scarce {
		return false // storage.max_bytes is the nearer limit
	}
	backlog := int64(min(s.options.NeededBytes(), uint64(max(usedBytes, 0))))
	// Below the first threshold, standbys are rejected. Below the second, the log is nearly full.
	return room+backlog < max(s.options.MinFreeBytes/4, (usedBytes-backlog)/3)
}

// countUsedBytes returns how much of a log of walBytes counts against storage.max_bytes. If the destinations need at
// most half of that limit, the result is capped at that half. The log deletes its last entries only after new ones have
// arrived. Without the cap, a log above its limit could therefore reject writes forever, for example after
// storage.max_bytes was lowered.
func (s *Storage) countUsedBytes(walBytes int64) int64 {
	if half := s.MaxBytes() / 2; walBytes > half && s.options.NeededBytes() <= uint64(half) {
		return half
	}
	return walBytes
}

// FreeBytes returns the free space of the disk that holds dir.
func FreeBytes(dir string) (int64, error) {
	_, freeBytes, err := statDisk(dir)
	return freeBytes, err
}

// statDisk returns the size of the disk that holds dir, and how much of it is free.
func statDisk(dir string) (diskBytes, freeBytes int64, err error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, 0, fmt.Errorf("storage: statfs %s: %w", dir, err)
	}
	return int64(stat.Blocks) * blockBytes(&stat), int64(stat.Bavail) * blockBytes(&stat), nil
}

// ResolveMaxBytes returns storage.max_bytes. If that is 0, it derives the limit of the log from the disk. The log must not be open yet,
// because the size of its segments depends on the limit.
func ResolveMaxBytes(c config.Storage) (config.Bytes, error) {
	if c.MaxBytes > 0 {
		return c.MaxBytes, nil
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
	return limitOnDisk(c, logBytes)
}

// limitOnDisk derives the limit of the log from the disk, for a configuration without a fixed storage.max_bytes.
// logBytes is the present size of the log, whose space counts as available.
func limitOnDisk(c config.Storage, logBytes int64) (config.Bytes, error) {
	diskBytes, freeBytes, err := statDisk(c.Path)
	if err != nil {
		return 0, err
	}
	if diskBytes == 0 {
		return 0, fmt.Errorf("the file system of %s does not report its size: set storage.max_bytes to a size", c.Path)
	}
	return config.Bytes(deriveMaxBytes(c.ShareOfDisk(), diskBytes, freeBytes, logBytes)), nil
}

// deriveMaxBytes returns a share of the disk, or less if other files leave less room for the log. It returns whole MiB, which are easy to
// read.
func deriveMaxBytes(share config.Share, diskBytes, freeBytes, logBytes int64) int64 {
	return max(DerivedBytesMin, min(int64(float64(diskBytes)*float64(share)/100), freeBytes+logBytes)>>20<<20)
}

// findReachedLimit describes the limit that is reached, or returns "" if none is. If a limit was reached at the last
// check (wasFull), a little extra room is required, so that the result does not flap.
func (s *Storage) findReachedLimit(now State, usedBytes int64, wasFull bool) string {
	slackFree, slackMax := int64(0), int64(0)
	if wasFull {
		slackFree, slackMax = s.freeSlack(now), s.MaxBytes()/64
	}
	switch {
	case usedBytes > s.MaxBytes()-slackMax:
		return fmt.Sprintf("the log has reached storage.max_bytes, which is %s", humanize.Size(s.MaxBytes()))
	case now.FreeBytes+now.RetainedBytes < s.options.MinFreeBytes+slackFree:
		return fmt.Sprintf("%s are free on the disk, storage.min_free_bytes is %s", humanize.Size(now.FreeBytes), humanize.Size(s.options.MinFreeBytes))
	case now.Scarce: // the disk has a quota or no free inode, or storage.min_free_bytes is smaller than a segment
		return fmt.Sprintf("the disk has no room for another segment of the log, though %s are free", humanize.Size(now.FreeBytes))
	}
	return ""
}

// resizeSpareFile empties the spare file when the disk is full, and fills it again when there is room.
func (s *Storage) resizeSpareFile(now State) {
	size := s.spareBytes()
	switch {
	case !s.spareReleased && now.FreeBytes < size/4:
		if err := os.Truncate(s.sparePath(), 0); err != nil {
			s.options.Logger.Error("cannot empty the spare file, whose space is needed on a full disk", "err", err)
			return
		}
		s.spareReleased = true
		s.options.Logger.Debug("disk has no room left, spare file released", "free_bytes", now.FreeBytes, "spare_bytes", size)
	case s.spareReleased && now.FreeBytes > 4*size:
		if err := s.fillSpareFile(); err == nil {
			s.options.Logger.Debug("spare file filled again", "spare_bytes", size)
		}
	}
}

func (s *Storage) sparePath() string { return filepath.Join(s.options.Dir, "spare") }

// spareBytes returns the size of the spare file: a quarter of storage.min_free_bytes, but at least 1 MiB, and at most spareBytesMax.
func (s *Storage) spareBytes() int64 { return min(spareBytesMax, max(s.options.MinFreeBytes/4, 1<<20)) }

// fillSpareFile allocates the spare file at its full size. If that fails, it leaves the file empty and marks it as
// released, so that resizeSpareFile tries again once the disk has room.
func (s *Storage) fillSpareFile() (err error) {
	file, err := os.OpenFile(s.sparePath(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		s.spareReleased = true
		return fmt.Errorf("storage: open spare file: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err = allocate(file, s.spareBytes(), s.fallocate); err != nil {
		s.spareReleased = true
		return errors.Join(fmt.Errorf("storage: allocate %d bytes for the spare file: %w", s.spareBytes(), err), file.Truncate(0))
	}
	s.spareReleased = false
	return nil
}

// LargestBacklog returns the size of the largest backlog of all destinations, without their replays.
func LargestBacklog(state *fsm.FSM) (bytes uint64) {
	for _, destination := range state.Destinations() {
		bytes = max(bytes, destination.WithoutReplay().Backlog.Bytes)
	}
	return bytes
}

// NeededBytes returns how many bytes of the log the destinations still need, which is usually the largest backlog. A
// destination may also have separate cursors for tenants or groups that have fallen behind (Tenants). The log keeps
// every entry after such a cursor, even delivered ones, so the backlog understates the need, and NeededBytes returns
// math.MaxUint64. The cursor of a replay does not count.
func NeededBytes(state *fsm.FSM) uint64 {
	if slices.ContainsFunc(state.Destinations(), func(d fsm.Destination) bool { return len(d.WithoutReplay().Tenants) > 0 }) {
		return math.MaxUint64
	}
	return LargestBacklog(state)
}

// allocate gives a file size bytes of the disk. On a file system without fallocate it writes zeros, as the log does.
func allocate(file *os.File, size int64, fallocate func(*os.File, int64) error) error {
	err := fallocate(file, size)
	for errors.Is(err, unix.EINTR) {
		err = fallocate(file, size)
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if _, err := file.WriteAt(make([]byte, size), 0); err != nil {
		return err
	}
	return file.Sync() // without it, the file system may allocate the space later
}
