package disk

import (
	"time"

	"github.com/highlander-io/highlander/wal"
)

// Shortage says what it would take to end the state Full.
type Shortage struct {
	// Bytes is how much the log must shrink at least. It is 0 if the amount is unknown, as with a quota.
	Bytes int64
	// IsUnusable is true if the cluster can do nothing about it: the node would be full without any backlog, or it
	// cannot even store the entries that would let it delete its backlog.
	IsUnusable bool
	// HasShrunk is true if other files have taken much of the space that the backlog had, see shrinkage.
	HasShrunk bool
	// RefusesEntries is true if the log had no room for the leader's last entries.
	RefusesEntries bool
}

// measureShortage describes a storage that is full. usedBytes is the part of the log that counts against
// storage.max_bytes. Dropping the backlog always ends a shortage at that limit, see countUsedBytes.
func (s *Storage) measureShortage(now State, log wal.Info, usedBytes int64) Shortage {
	needed := int64(min(s.options.NeededBytes(), uint64(max(log.Bytes, 0))))
	atLimit := min(usedBytes-s.MaxBytes(), needed-s.MaxBytes()/2)
	onDisk := s.missingOnDisk(now)
	freeable := max(0, min(needed, log.Bytes-log.TailBytes)) // the last segment is never deleted
	refuses := now.Scarce && s.refusesEntries.Load()
	isStuck := refuses || now.Scarce && freeable == 0
	return Shortage{Bytes: max(atLimit, onDisk, 0), IsUnusable: onDisk > freeable || isStuck, RefusesEntries: refuses}
}

// missingOnDisk returns how many more bytes must be free before a full disk counts as having room again.
func (s *Storage) missingOnDisk(now State) int64 {
	return s.options.MinFreeBytes + s.freeSlack(now) - now.FreeBytes - now.RetainedBytes
}

// freeSlack is how much more than storage.min_free_bytes must be free before a full disk counts as having room again.
// It is small compared with the log's capacity, because the log cannot free all of its space.
func (s *Storage) freeSlack(now State) int64 {
	return min(s.options.MinFreeBytes/16, max(s.capacity(now)/32, 2*SegmentBytesMin))
}

// capacity returns the size of the log at which the storage is full.
func (s *Storage) capacity(now State) int64 {
	return max(0, min(s.MaxBytes(), now.WALBytes+s.roomOnDisk(now)))
}

// roomOnDisk returns by how much the log's files may grow. It is negative below storage.min_free_bytes.
func (s *Storage) roomOnDisk(now State) int64 {
	room := now.FreeBytes - s.options.MinFreeBytes
	if now.Scarce {
		return min(room, 0)
	}
	return room
}

// releaseWithin is how long released entries may take to leave the disk. They are deleted about once a second.
const releaseWithin = 10 * time.Second

// retainedSpace tracks how much of the log is kept only for replays. That space counts as free, because the log
// releases it as soon as it is needed. Retained samples therefore cause no 503 while they are waiting to be deleted.
type retainedSpace struct {
	bytes    int64
	walBytes int64     // size of the log at the last update
	at       time.Time // when bytes last matched what the state retains
}

// update returns the bytes that are retained, or were released a moment ago and are not deleted yet. retained is what
// the replicated state still keeps. When that drops, the files shrink only later, so for up to releaseWithin the old
// figure is reduced only by what has really left the disk.
func (r *retainedSpace) update(retained, walBytes int64, now time.Time) int64 {
	r.bytes -= max(0, r.walBytes-walBytes)
	if retained >= r.bytes || now.Sub(r.at) >= releaseWithin {
		r.bytes, r.at = retained, now
	}
	r.walBytes = walBytes
	return max(0, min(r.bytes, walBytes))
}

// standbyReserve returns how much of the disk must be free for requests of standbys. It is a quarter more than
// storage.min_free_bytes, so that standbys are rejected before current sources are.
func (s *Storage) standbyReserve() int64 { return s.options.MinFreeBytes + s.options.MinFreeBytes/4 }

// LogLimit returns how large the log can become before any write is rejected: storage.max_bytes, or less if the disk
// has less room.
func (s *Storage) LogLimit() int64 {
	now := s.State()
	if now.Scarce {
		return 0
	}
	return max(0, min(s.MaxBytes(), now.WALBytes+now.FreeBytes-s.standbyReserve()))
}
