package wire

import (
	"encoding/binary"
	"slices"
	"strings"
)

// identityLabels finds the configured group and replica labels among the labels of a series. It is built again when the configuration
// changes. So a label that is not configured costs one look into a table.
type identityLabels struct {
	pairs []Pair
	// A series' values are kept in places: for each pair those of its group labels, then that of its replica label.
	places []placesOfPair
	names  []watched
	table  [watchSlots]uint16 // for each slot (see slotOfName), the position in names of its first name, counted from 1; 0 if the slot is empty
}

// watched is the name of a configured group or replica label.
type watched struct {
	name    string
	prefix  uint64
	next    uint16 // position in names of the next name with the same slot, counted from 1; 0 if there is none
	replica bool   // the name of a replica label, which is removed from each series
	places  []int
}

type placesOfPair struct{ firstGroup, replica int }

// groupSeparator stands between the names in Pair.Group.
const groupSeparator = "\xff"

const watchSlots = 256

// slotOfName returns the slot of a label name in identityLabels.table: a hash of the name's length and first eight bytes.
func slotOfName(prefix uint64, n int) uint {
	return uint((prefix + uint64(n)) * 0x9e3779b97f4a7c15 >> 56)
}

func (m *identityLabels) setPairs(l Labels) {
	if slices.Equal(m.pairs, l.Pairs) {
		return
	}
	*m = identityLabels{pairs: slices.Clone(l.Pairs)}
	for _, p := range m.pairs {
		first, groups := m.countPlaces(), strings.Split(p.Group, groupSeparator)
		for i, name := range groups {
			m.addName(name, first+i, false)
		}
		m.addName(p.Replica, first+len(groups), true)
		m.places = append(m.places, placesOfPair{first, first + len(groups)})
	}
}

func (m *identityLabels) countPlaces() int {
	if len(m.places) == 0 {
		return 0
	}
	return m.places[len(m.places)-1].replica + 1
}

func (m *identityLabels) addName(name string, place int, isReplica bool) {
	i := slices.IndexFunc(m.names, func(w watched) bool { return w.name == name })
	if i < 0 {
		if name == "" {
			return
		}
		i = len(m.names)
		prefix := firstEightBytes([]byte(name), 0, len(name))
		slot := slotOfName(prefix, len(name))
		m.names = append(m.names, watched{name: name, prefix: prefix, next: m.table[slot]})
		m.table[slot] = uint16(i + 1)
	}
	m.names[i].places = append(m.names[i].places, place)
	m.names[i].replica = m.names[i].replica || isReplica
}

// find returns the configured label name that equals b[off:off+n], or nil.
func (m *identityLabels) find(b []byte, off, n int, prefix uint64) *watched {
	for i := m.table[slotOfName(prefix, n)]; i > 0; {
		w := &m.names[i-1]
		if w.prefix == prefix && len(w.name) == n && (n <= 8 || w.name == string(b[off:off+n])) {
			return w
		}
		i = w.next
	}
	return nil
}

// isReplicaLabel says whether a label name is configured as a replica label.
func (m *identityLabels) isReplicaLabel(name string) bool {
	return name != "" && slices.ContainsFunc(m.pairs, func(p Pair) bool { return p.Replica == name })
}

// firstEightBytes returns the first eight bytes of b[off:off+n] as a big-endian number, filled with zeros. Strings with different prefixes
// have the order of their prefixes. Equal prefixes say nothing about the strings.
func firstEightBytes(b []byte, off, n int) uint64 {
	if off+8 <= len(b) {
		v := binary.BigEndian.Uint64(b[off:])
		if n < 8 {
			v &= ^uint64(0) << (64 - 8*uint(n))
		}
		return v
	}
	var v uint64
	for i := range 8 {
		v <<= 8
		if i < n {
			v |= uint64(b[off+i])
		}
	}
	return v
}

// foundLabels holds the values of the group and replica labels of one series.
type foundLabels struct {
	values  []span // by place
	joined  []byte // the name of a group that has several labels
	touched bool
}

func (n *foundLabels) reset(places int) {
	if n.touched || len(n.values) != places {
		n.values = slices.Grow(n.values[:0], places)[:places]
		clear(n.values)
		n.touched = false
	}
}

// noteValue stores the value of a group or replica label for each pair that has this label.
func (n *foundLabels) noteValue(w *watched, value span) {
	n.touched = true
	for _, place := range w.places {
		n.values[place] = value
	}
}

// identity returns the group and source of a series. They come from the first pair whose replica label has a value. A label with an empty
// value counts as missing.
func (n *foundLabels) identity(raw []byte, pairs []placesOfPair) Identity {
	if n.touched {
		for _, p := range pairs {
			if replica := n.values[p.replica]; replica.len() > 0 {
				return Identity{n.groupOf(raw, n.values[p.firstGroup:p.replica]), stringView(raw[replica.start:replica.end])}
			}
		}
	}
	return Identity{}
}

// groupOf returns the name of the group with these values of its labels. It is valid until the next call.
func (n *foundLabels) groupOf(raw []byte, values []span) string {
	if len(values) == 1 {
		return stringView(raw[values[0].start:values[0].end])
	}
	n.joined = n.joined[:0]
	for _, v := range values {
		if v.len() > 0 && len(n.joined) > 0 {
			n.joined = append(n.joined, '/')
		}
		value := raw[v.start:v.end]
		n.joined = append(n.joined, value[:min(len(value), identityBytesMax)]...)
	}
	return stringView(n.joined)
}

// findOrAddIdentity returns the index of a group and source in Request.Identities, and adds them if they are new. Usually the series before
// has the same identity. Long names are cut, because many sources may share one enormous group name.
func (s *scanner) findOrAddIdentity(key Identity) (int32, error) {
	r := s.r
	key.Group, key.Source = key.Group[:min(len(key.Group), identityBytesMax)], key.Source[:min(len(key.Source), identityBytesMax)]
	if len(r.Series) > 1 {
		if i := r.Series[len(r.Series)-2].Identity; r.Identities[i] == key {
			return i, nil
		}
		if i, known := s.identities[key]; known {
			return i, nil
		}
	}
	n := len(r.Identities)
	if n == identitiesMax && !r.isUnbounded() {
		return 0, &LimitError{"different groups and sources in labels", identitiesMax}
	}
	r.Identities = slices.Grow(r.Identities, 1)[:n+1]
	if r.Identities[n] != key { // otherwise these strings are left from an earlier request, and are used again
		r.Identities[n] = Identity{strings.Clone(key.Group), strings.Clone(key.Source)}
	}
	if s.identities == nil {
		s.identities = make(map[Identity]int32)
	}
	s.identities[r.Identities[n]] = int32(n)
	return int32(n), nil
}
