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
	"cmp"
	"maps"
	"slices"

	"github.com/highlander-io/highlander/fsm"
)

// History has the changes of all destinations, in the order of the log.
type History []change

type change struct {
	fsm.Change
	before, present *Rules // nil if they are not known; before also if the destination was added
}

// Read decodes changes that are in the order of the log.
func Read(all []fsm.Change) History {
	rules, decoded := compiled{}, map[string]*Rules{}
	decode := func(text string) *Rules {
		if decoded[text] == nil {
			decoded[text] = rules.decode(text)
		}
		return decoded[text]
	}
	h, present := make(History, len(all)), map[string]string{}
	for i, c := range slices.Backward(all) {
		present[c.Destination] = cmp.Or(present[c.Destination], c.After.Rules)
		h[i] = change{c, decode(c.Before.Rules), decode(present[c.Destination])}
	}
	return h
}

func (c *change) givesUp() bool {
	return c.IsGivenUp || c.Before.Account != c.After.Account || c.Before.Login != c.After.Login
}

// Spans are the parts of the log for which one destination needs more than its present rules, in the order of the log.
type Spans []*Span

// Span is a part of the log in which no destination has changed.
type Span struct {
	From, End uint64 // it has the batches from From on, and below End
	Then      *Rules // the destination's rules at that time

	remaining *Rules    // keeps the series that were not given up; nil if none were
	takers    []*change // the first change after the span of each destination that may be a taker
}

// Find returns the spans of a destination. Rules that are not known count as those that followed them.
func (h History) Find(destination string) (spans Spans) {
	var (
		own        *change // the first change after the span whose former rules are known
		remaining  *Rules
		hasGivenUp bool
		others     = map[string]*change{}
	)
	for i := range slices.Backward(h) {
		c := &h[i]
		if c.Destination != destination {
			others[c.Destination] = c
		} else if c.Before.Rules != "" {
			if c.givesUp() && !hasGivenUp && own != nil {
				remaining = own.before
			}
			hasGivenUp = hasGivenUp || c.givesUp()
			if c.before != nil {
				own = c
			}
		}
		s := &Span{End: c.Index, remaining: remaining}
		if i > 0 {
			s.From = h[i-1].Index
		}
		if own == nil || s.From == s.End {
			continue
		}
		s.Then = own.before
		if !hasGivenUp || remaining != nil { // otherwise it has given up all that it drops now
			s.findTakers(own.present, others)
		}
		if len(s.takers) > 0 || s.Then.mayDrop(own.present) {
			spans = append(spans, s)
		}
	}
	slices.Reverse(spans)
	return spans
}

// findTakers omits the destinations whose rules show that no series can have moved to them. Neither an edit of a rule that
// all teams share moves anything, nor edits of two teams' own rules. A large backlog could not be searched to show that.
func (s *Span) findTakers(present *Rules, others map[string]*change) {
	for _, name := range slices.Sorted(maps.Keys(others)) {
		t := others[name]
		if isForgotten := name == ""; isForgotten || s.Then.excludes(t.present) || t.present.excludes(s.Then) {
			continue
		}
		if present.mayDrop(s.Then, s.remaining, t.present) && t.before.mayDrop(s.Then, t.present) {
			s.takers = append(s.takers, t)
		}
	}
}

// At returns the span of the batch at an index, or nil if the present rules are all that it needs.
func (spans Spans) At(index uint64) *Span {
	if i := slices.IndexFunc(spans, func(s *Span) bool { return s.From <= index && index < s.End }); i >= 0 {
		return spans[i]
	}
	return nil
}

// MovedAfter returns the spans in which a batch after an index may have moved series.
func (spans Spans) MovedAfter(index uint64) Spans {
	return slices.DeleteFunc(slices.Clone(spans), func(s *Span) bool { return len(s.takers) == 0 || s.End <= index+1 })
}

// Takers returns the destinations to which series of the span may have moved.
func (s *Span) Takers() (names []string) {
	for _, t := range s.takers {
		names = append(names, t.Destination)
	}
	return names
}

// Taker returns the destination to which a series has moved, or "". Then must keep the series, and the present rules
// must drop it. keeps applies rules to it. If a taker's rules are not known, the series counts as moved.
func (s *Span) Taker(keeps func(*Rules) bool) string {
	if s.remaining != nil && !keeps(s.remaining) {
		return ""
	}
	for _, t := range s.takers {
		if (t.present == nil || keeps(t.present)) && (t.before == nil || !keeps(t.before)) {
			return t.Destination
		}
	}
	return ""
}
