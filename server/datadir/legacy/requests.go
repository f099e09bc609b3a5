package legacy

import "github.com/highlander-io/highlander/fsm"

const (
	requestsMax = 16384 // requests that 0.1.0 remembers
	partsMax    = 4096  // parts of one request
)

// requests implements the rule by which 0.1.0 recognizes a duplicate batch: it remembers the accepted parts of the most
// recent requests.
type requests struct {
	order []fsm.RequestID // the oldest first
	byID  map[fsm.RequestID]*request
}

type request struct {
	parts    uint32
	accepted map[uint32]bool // by the number of the part, from 1
}

func newRequests() *requests { return &requests{byID: map[fsm.RequestID]*request{}} }

// has reports whether a batch is a duplicate. A large request was divided into parts, one batch each. A batch is a
// duplicate if its whole request was accepted, or if this part was accepted and the request is divided as before.
func (m *requests) has(id fsm.RequestID, part, parts uint32) bool {
	r := m.byID[id]
	return r != nil && (len(r.accepted) == int(r.parts) || r.parts == parts && r.accepted[part])
}

// add remembers that a part of a request was accepted, and forgets the oldest request above requestsMax. A batch
// without a request ID is never a duplicate, so it is not remembered.
func (m *requests) add(id fsm.RequestID, part, parts uint32) {
	if id == (fsm.RequestID{}) {
		return
	}
	r := m.byID[id]
	if r == nil {
		if m.order = append(m.order, id); len(m.order) > requestsMax {
			delete(m.byID, m.order[0])
			m.order = m.order[1:]
		}
	}
	if r == nil || r.parts != parts { // start over if the request was divided differently before
		r = &request{parts: parts, accepted: map[uint32]bool{}}
		m.byID[id] = r
	}
	r.accepted[part] = true
}

// read reads the requests of a snapshot. The accepted parts of each are stored as a bitmap of 64-bit words.
func (m *requests) read(s *scanner) {
	s.each(func() {
		var id fsm.RequestID
		copy(id[:], s.take(uint64(len(id))))
		parts := s.uint32()
		if parts > partsMax {
			s.fail()
			return
		}
		var bits uint64
		for i := range parts {
			if i%64 == 0 {
				bits = s.uint()
			}
			if bits>>(i%64)&1 == 1 {
				m.add(id, i+1, parts)
			}
		}
	})
}
