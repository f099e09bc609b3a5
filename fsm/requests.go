package fsm

// requests remembers the latest accepted batches, so that a request that comes twice is recognised.
type requests struct {
	slots []requestPart // the remembered batches; a ring once the list is full
	next  uint64        // index of the oldest batch in a full ring
	known map[requestPart]struct{}
}

// requestPart identifies one batch: its request, and its number within the request.
type requestPart struct {
	id   RequestID
	part uint32
}

func (p *requestPart) encodeOrDecode(c *codec) {
	c.fixedBytes(p.id[:])
	codeSmallNumbers(c, &p.part)
}

func (m *requests) encodeOrDecode(c *codec) {
	c.uints(&m.next)
	codeList(c, &m.slots, (*requestPart).encodeOrDecode)
	if c.reading {
		for _, p := range m.slots {
			m.known[p] = struct{}{}
		}
	}
	c.require(len(m.known) == len(m.slots) && (m.next == 0 && len(m.slots) <= RequestsMax || m.next < RequestsMax && len(m.slots) == RequestsMax),
		"requests contradict each other")
}

// hasPart says whether this part of a request was accepted before.
func (m *requests) hasPart(id RequestID, part uint32) bool {
	_, known := m.known[requestPart{id, part}]
	return known
}

// hasAllParts says whether all parts of a request were accepted before.
func (m *requests) hasAllParts(id RequestID, parts uint32) bool {
	for part := range parts {
		if !m.hasPart(id, part+1) {
			return false
		}
	}
	return parts > 0
}

// addPart remembers an accepted part of a request. If there are too many parts, it forgets the oldest part. A request with a zero id is not
// remembered.
func (m *requests) addPart(id RequestID, part uint32) {
	if id == (RequestID{}) {
		return
	}
	p := requestPart{id, part}
	if len(m.slots) < RequestsMax {
		m.slots = append(m.slots, p)
	} else {
		delete(m.known, m.slots[m.next])
		m.slots[m.next] = p
		m.next = (m.next + 1) % RequestsMax
	}
	m.known[p] = struct{}{}
}
