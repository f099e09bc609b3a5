package tracker

import (
	"encoding/binary"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// vmalert before 1.91 takes a standby's 202 for a failure, and sends each request five times. Counted five times, the standby
// would look far larger than the current source, and take over.

// recentIDs has a part of the id of each of a source's last requests.
type recentIDs struct {
	ids  []uint32
	next int // position of the oldest one, once the list is full
}

const recentIDsMax = 256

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

// NoteBody counts a request in the rate of its source, unless it has the id of a recent one. It returns the bytes that count.
func (s *Source) NoteBody(id fsm.RequestID, bytes int) (counted int) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if isRepeat := s.recent.add(id); isRepeat {
		bytes = 0
	}
	s.flow.addBytes(s.group.deps.Now(), bytes)
	return bytes
}
