package fsm

import (
	"cmp"
	"slices"
)

// ChangesMax bounds the changes and the renames that the state keeps.
const ChangesMax = 1024

// Change says that a destination was added, or has got other rules or another account. The state keeps it for as long
// as any destination may send a batch from before it. Package egress/moved finds the moved series in these.
type Change struct {
	Index       uint64 `json:"index"`                 // batches above it belong to After
	Destination string `json:"destination,omitempty"` // its present name; empty once it is forgotten
	Before      Entry  `json:"before,omitzero"`       // zero if the destination was added
	After       Entry  `json:"after"`
	// IsGivenUp says that the destination no longer sends the series that it has stopped keeping with this change.
	IsGivenUp bool `json:"given_up,omitempty"`
}

func (o *Change) encodeOrDecode(c *codec) {
	c.uints(&o.Index)
	c.names(&o.Destination)
	o.Before.encodeOrDecode(c)
	o.After.encodeOrDecode(c)
	c.bool(&o.IsGivenUp)
}

// changes is in the order of the log.
type changes []Change

// add ignores a change that the list has.
func (list *changes) add(more ...Change) {
	for _, c := range more {
		if !slices.Contains(*list, c) {
			*list = append(*list, c)
		}
	}
	slices.SortStableFunc(*list, func(a, b Change) int { return cmp.Compare(a.Index, b.Index) })
	for len(*list) > ChangesMax {
		at := list.leastNeeded()
		*list = slices.Delete(*list, at, at+1)
	}
}

// leastNeeded returns the position of the oldest change that a later one repeats, or else 0. Leaders with different
// files repeat their changes at every election.
func (list *changes) leastNeeded() (at int) {
	later := map[Change]bool{}
	for i, c := range slices.Backward(*list) {
		c.Index = 0
		if later[c] {
			at = i
		}
		later[c] = true
	}
	return at
}

// edit calls do for each change of a destination.
func (list *changes) edit(destination string, do func(*Change)) {
	for i := range *list {
		if c := &(*list)[i]; c.Destination == destination {
			do(c)
		}
	}
}

// forgetPassedChanges drops the changes and renames that precede every batch that may still be sent.
func (s *state) forgetPassedChanges() {
	if len(s.changes)+len(s.renames) == 0 {
		return
	}
	passed := min(s.lowestCursor(), s.retained.lowestIndex()-1)
	s.changes = slices.DeleteFunc(s.changes, func(c Change) bool { return c.Index <= passed })
	s.renames = slices.DeleteFunc(s.renames, func(r rename) bool { return r.index <= passed })
}

// HasRoomFor reports whether the state can add changes without forgetting one that a backlog needs. Those that only a
// replay needs do not count.
func (f *FSM) HasRoomFor(more []Change) bool {
	f.mu.RLock()
	list, passed := slices.Clone(f.state.changes), f.state.lowestLiveCursor()
	f.mu.RUnlock()
	needed := func() int {
		return len(slices.DeleteFunc(slices.Clone(list), func(c Change) bool { return c.Index <= passed }))
	}
	want := needed() + len(more)
	list.add(more...)
	return needed() == want
}

// Changes returns the changes of all destinations that still matter, in the order of the log.
func (f *FSM) Changes() []Change {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Clone(f.state.changes)
}
