// Package moved decides which series of a backlog a destination sends after the rules have changed. It does no I/O.
//
// It compares two moments: the one at which a batch was accepted, and the present. What lies between does not count.
//
//   - A destination sends only series that it kept then. The present rules apply to them.
//   - If the present rules drop such a series, and another destination, the taker, keeps it now but did not then, the
//     series has moved. It is sent with the rules of its time.
//   - The series that a destination drops when it gets another account, or when its moved series are skipped, are
//     given up.
package moved

import (
	"maps"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// History has the changes of all destinations, in the order of the log.
type History []change

type change struct {
	fsm.Change
	before, present *Rules // nil if they are not known; before also if the destination was added
	presentText     string
	mayHaveGained   bool // present may keep a series that before drops
}

// Read decodes changes that are in the order of the log.
func Read(all []fsm.Change) History {
	h, present, decoded := make(History, len(all)), map[string]string{}, map[string]*Rules{}
	decode := func(text string) *Rules {
		if decoded[text] == nil {
			decoded[text] = Decode(text)
		}
		return decoded[text]
	}
	for i, c := range slices.Backward(all) {
		if present[c.Destination] == "" {
			present[c.Destination] = c.After.Rules
		}
		now := present[c.Destination]
		h[i] = change{c, decode(c.Before.Rules), decode(now), now, c.Before.Rules != now && mayKeepMore(decode(c.Before.Rules), decode(now))}
	}
	return h
}

// Moves has the parts of the log for which one destination needs more than its present rules. A nil pointer has none.
type Moves struct{ spans []*Span }

// Span is a part of the log without a change.
type Span struct {
	from, end uint64
	Then      *Rules    // the destination's rules at that time
	floor     *Rules    // its rules when it last gave up moved series; nil if it has not
	takers    []*change // of each destination that may be one, the first change since
}

// Find returns the spans of a destination, or nil. Rules that are not known count as those that followed them.
func (h History) Find(destination string) *Moves {
	var (
		m          Moves
		own        *change // the first change since, whose former rules are known
		floor      *Rules
		hasGivenUp bool
		others     = map[string]*change{}
	)
	for i := range slices.Backward(h) {
		c := &h[i]
		if c.Destination != destination {
			others[c.Destination] = c
		} else if c.Before.Rules != "" {
			if !hasGivenUp && (c.IsGivenUp || c.Before.Account != c.After.Account || c.Before.Login != c.After.Login) {
				if hasGivenUp = true; own != nil {
					floor = own.before
				}
			}
			if c.before != nil {
				own = c
			}
		}
		s := &Span{end: c.Index, floor: floor}
		if i > 0 {
			s.from = h[i-1].Index
		}
		if own == nil || own.Before.Rules == own.presentText || s.from == s.end {
			continue
		}
		s.Then = own.before
		for _, name := range slices.Sorted(maps.Keys(others)) {
			mayTake := name != "" && others[name].mayHaveGained && others[name].presentText != own.presentText
			if mayTake && (floor != nil || !hasGivenUp) { // without a floor, the present rules are the floor
				s.takers = append(s.takers, others[name])
			}
		}
		if own.mayHaveGained || len(s.takers) > 0 {
			m.spans = append(m.spans, s)
		}
	}
	if len(m.spans) == 0 {
		return nil
	}
	return &m
}

// End returns the index from which the present rules are all that is needed.
func (m *Moves) End() uint64 {
	if m == nil {
		return 0
	}
	return m.spans[0].end
}

// At returns the span of the batch at an index, or nil if the present rules are all that it needs.
func (m *Moves) At(index uint64) *Span {
	if m == nil {
		return nil
	}
	for _, s := range m.spans {
		if s.from <= index && index < s.end {
			return s
		}
	}
	return nil
}

// Takers returns the destinations that may have taken series of the batch at an index.
func (m *Moves) Takers(index uint64) (names []string) {
	if s := m.At(index); s != nil {
		for _, t := range s.takers {
			names = append(names, t.Destination)
		}
	}
	return names
}

// Taker returns the destination to which a series has moved, or "". Then must keep the series, and the present rules
// must drop it. keeps applies rules to it. If a taker's rules are not known, the series is rather sent.
func (s *Span) Taker(keeps func(*Rules) bool) string {
	if s.floor != nil && !keeps(s.floor) {
		return ""
	}
	for _, t := range s.takers {
		if (t.present == nil || keeps(t.present)) && (t.before == nil || !keeps(t.before)) {
			return t.Destination
		}
	}
	return ""
}
