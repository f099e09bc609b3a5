package tracker

import (
	"encoding/binary"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// vmalert before 1.91 treats the 202 for a standby as a failure, and sends each request five times. If all five were
// counted, the standby would look far larger than the current source, and take over.

// recentIDs is a ring buffer with the first four bytes of a source's latest request ids.
type recentIDs struct {
	ids  []uint32
	next int // position of the oldest one, once the list is full
}

const recentIDsMax = 256

// add remembers a request id, replacing the oldest one if the list is full, and reports whether it was already there. A
// rare collision of the shortened ids only leaves one request out of a rate.
func (r *recentIDs) add(id fsm.RequestID) (isRepeat bool) {
	short := binary.LittleEndian.Uint32(id[:])
	isRepeat = slices.Contains(r.ids, short)
	if len(r.ids) < recentIDsMax {
		r.ids = append(r.ids, short)
		return isRepeat
	}
	r.ids[r.next] = short
	r.next = (r.next + 1) % recentIDsMax
	return isRepeat
}

// NoteBody adds a request to its source's rate, unless it repeats a recent request. It returns the bytes that were
// counted. A standby that repeats its requests would otherwise look larger than the current source, and could take
// over.
func (s *Source) NoteBody(id fsm.RequestID, bytes int) (counted int) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if isRepeat := s.recent.add(id); isRepeat {
		bytes = 0
	}
	s.flow.addBytes(s.group.deps.Now(), bytes)
	return bytes
}
