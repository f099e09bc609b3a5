package fill

import (
	"math"
	"slices"
)

// siblingSet has the targets that share `job` and `instance`. Usually there is one. If relabelling gives all pods of a
// job the same instance, there may be thousands, so no step for one series or target may visit all of them.
type siblingSet struct {
	positions []uint32 // in targets.list
	added     uint16   // counts the further targets that an `up` has added; see target.siblings
	// fewestLabels and mostLabels bound the number of labels of the targets that have had their `up`.
	fewestLabels, mostLabels int
	// byLabel has the targets that have a label, and under noLabel those without any. It is nil until it is needed.
	byLabel map[uint64][]uint32
}

const (
	noLabel = 0
	// unindexedMax is the size of the largest set that is searched without byLabel.
	unindexedMax = 8
	// exactBonus raises the score of a target if a series has all its labels.
	exactBonus = 1 << 20
)

// siblings returns how many other targets the address of a target has had. A series is placed again when that changes.
func (g *target) siblings() uint16 {
	if g.set == nil { // the position is unused
		return 0
	}
	return g.set.added + g.siblingsOffset
}

// siblingsAt returns the positions of the targets at an address.
func (ts *targets) siblingsAt(address uint64) []uint32 {
	if set := ts.byAddress[address]; set != nil {
		return set.positions
	}
	return nil
}

// join adds a target to the set of its address.
func (ts *targets) join(position uint32) {
	g := &ts.list[position]
	if g.set = ts.byAddress[g.address]; g.set == nil {
		g.set = &siblingSet{fewestLabels: math.MaxInt}
		ts.byAddress[g.address] = g.set
	}
	g.siblingsOffset = -g.set.added
	g.set.positions = append(g.set.positions, position)
}

// setLabels records the labels of a target that has just joined its set, or is alone in it. They are nil without `up`.
func (ts *targets) setLabels(position uint32, labels []uint64) {
	g := &ts.list[position]
	g.labels = labels
	if labels != nil {
		g.set.fewestLabels = min(g.set.fewestLabels, len(labels))
		g.set.mostLabels = max(g.set.mostLabels, len(labels))
	}
	if g.set.byLabel != nil {
		g.set.index(position, labels)
	}
}

// forgetRemoved updates what a set knows about labels, after some of its targets were removed.
func (ts *targets) forgetRemoved(set *siblingSet) {
	*set = siblingSet{positions: set.positions, added: set.added, fewestLabels: math.MaxInt}
	for _, position := range set.positions {
		ts.setLabels(position, ts.list[position].labels)
	}
}

func (s *siblingSet) index(position uint32, labels []uint64) {
	if len(labels) == 0 {
		labels = []uint64{noLabel}
	}
	for _, label := range labels {
		s.byLabel[label] = append(s.byLabel[label], position)
	}
}

// withLabel returns a list that includes all targets of a set that have the label.
func (ts *targets) withLabel(set *siblingSet, label uint64) []uint32 {
	if len(set.positions) <= unindexedMax {
		return set.positions
	}
	if set.byLabel == nil {
		set.byLabel = make(map[uint64][]uint32)
		for _, position := range set.positions {
			set.index(position, ts.list[position].labels)
		}
	}
	return set.byLabel[label]
}

// find returns the first target at an address that has exactly these labels. nil finds a target without `up`.
func (ts *targets) find(address uint64, labels []uint64) (position uint32, ok bool) {
	set := ts.byAddress[address]
	if set == nil {
		return 0, false
	}
	candidates := ts.withLabel(set, noLabel)
	for i, label := range labels {
		if list := ts.withLabel(set, label); i == 0 || len(list) < len(candidates) {
			candidates = list
		}
	}
	for _, position := range candidates {
		if own := ts.list[position].labels; (own == nil) == (labels == nil) && slices.Equal(own, labels) {
			return position, true
		}
	}
	return 0, false
}

// match is the best target that a search has found so far.
type match struct {
	position uint32
	score    int // -1: there is none
	isTie    bool
}

// consider compares a target with the labels of a series. It may be called for a target again.
func (m *match) consider(position uint32, ofTarget, ofSeries []uint64) {
	if ofTarget == nil { // it has had no `up`, so its labels are not known
		return
	}
	// Relabelling may have removed a target's label from the series, so a partial match counts too. But a complete
	// match beats any partial one.
	score := countShared(ofTarget, ofSeries)
	if score == len(ofTarget) {
		score += exactBonus
	}
	switch {
	case score > m.score:
		*m = match{position: position, score: score}
	case score == m.score && position != m.position:
		m.isTie = true
	}
}

// isFinal reports whether no target of a set that shares at most this many labels with the series can change m.
func (m *match) isFinal(set *siblingSet, shared int) bool {
	if shared >= set.fewestLabels {
		shared += exactBonus
	}
	return m.score > shared || m.score == shared && m.isTie
}

// closest returns the target at an address whose labels best match those of a series. isExact means that the series
// has all labels of that target. ok is false if there is no target, or if two fit equally well.
func (ts *targets) closest(address uint64, labels []uint64) (position uint32, isExact, ok bool) {
	set := ts.byAddress[address]
	if set == nil {
		return 0, false, false
	}
	// The search begins with the series' rarest label. A target that was in none of the earlier lists can share only
	// the labels of the remaining ones. The last list is for the targets that share no label.
	lists := make([][]uint32, 0, 32)
	if len(set.positions) > unindexedMax {
		for _, label := range labels {
			if list := ts.withLabel(set, label); len(list) > 0 {
				lists = append(lists, list)
			}
		}
		slices.SortFunc(lists, func(a, b []uint32) int { return len(a) - len(b) })
	}
	best := match{score: -1}
	for i, list := range append(lists, set.positions) {
		for _, candidate := range list {
			if len(set.positions) > unindexedMax && best.isFinal(set, len(lists)-i) {
				break
			}
			best.consider(candidate, ts.list[candidate].labels, labels)
		}
	}
	return best.position, best.score >= exactBonus, best.score >= 0 && !best.isTie
}
