package fsm

// rename is kept because late batches and cursor commands in the log name their destination.
type rename struct {
	index    uint64
	from, to string
}

func (r *rename) encodeOrDecode(c *codec) {
	c.uints(&r.index)
	c.names(&r.from, &r.to)
}

// rename gives a destination another name, in everything that the state has about it. It replaces a destination with
// that name.
func (s *state) rename(d *Destination, to string, index uint64) {
	if replaced := s.destinations[to]; replaced != nil {
		s.forgetDestination(replaced)
	}
	from := d.Name
	follow := func(name *string) {
		if *name == from {
			*name = to
		}
	}
	d.Name = to
	moveKey(s.destinations, from, to, func(**Destination) {})
	moveKey(s.histories, from, to, func(*DeliveryHistory) {})
	moveKey(s.verifications, from, to, func(v *Verification) { follow(&v.Last.Destination) })
	moveKey(s.proofs, from, to, func(p *Proof) {
		follow(&p.Destination)
		follow(&p.Last.Destination)
	})
	for _, l := range s.deadLetters {
		follow(&l.Destination)
	}
	for i := range s.windows {
		follow(&s.windows[i].Destination)
	}
	for i := range s.gaps.list {
		follow(&s.gaps.list[i].Destination)
	}
	for i := range s.refills.sent {
		follow(&s.refills.sent[i].destination)
	}
	for i := range s.destinationAttempts {
		follow(&s.destinationAttempts[i].Destination)
	}
	s.changes.edit(from, func(c *Change) { c.Destination = to })
	s.renames = append(s.renames[max(len(s.renames)+1-ChangesMax, 0):], rename{index, from, to})
}

func moveKey[V *Destination | DeliveryHistory | Verification | Proof](m map[string]V, from, to string, update func(*V)) {
	if v, exists := m[from]; exists {
		update(&v)
		m[to] = v
		delete(m, from)
	}
}

// nobody is a name that no destination can have.
const nobody = "\x00"

// PresentName returns the name that a destination has now, given the one that the entry at an index has for it.
func (f *FSM) PresentName(name string, index uint64) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, r := range f.state.renames {
		switch {
		case r.index < index:
		case r.from == name:
			name = r.to
		case r.to == name: // the entry is about a destination that has been forgotten
			name = nobody
		}
	}
	return name
}
