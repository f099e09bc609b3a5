package fill

// Removal records that a source has ended a target's `up`. If another source was current then, the stale marker is not
// in the log, and soon leaves the standby buffer.
type Removal struct {
	source   string
	address  uint64
	labels   []uint64
	presence presence
}

// Removals returns which sources have removed which targets.
func (t *Table) Removals() (list []Removal) {
	for i := range t.targets.list {
		g := &t.targets.list[i]
		for _, p := range g.sources {
			if p.hasRemoved && p.source != 0 {
				list = append(list, Removal{t.source(p.source).name, g.address, g.labels, p})
			}
		}
	}
	return list
}

// InheritRemovals takes the result of Removals from the table that this one replaces, and keeps those of the current
// source that the log does not show. Such a target would otherwise seem to belong to the former source alone, whose
// `up` = 0 would be stored for as long as its service discovery is stuck.
func (t *Table) InheritRemovals(list []Removal) {
	for _, r := range list {
		position, isKnown := t.targets.find(r.address, r.labels)
		if !isKnown || t.current == 0 || r.source != t.source(t.current).name {
			continue
		}
		if g := &t.targets.list[position]; g.presenceOf(t.current).newest() == never {
			r.presence.source = t.current
			*g.changePresence(t.current) = r.presence
			g.wasRemoved = true
		}
	}
}
