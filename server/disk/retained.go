package disk

import "time"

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
