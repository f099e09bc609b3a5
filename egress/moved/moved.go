// Package moved decides which series of a backlog have moved to another destination. It does no I/O.
//
// A backlog is sent with the present relabelling rules, so that an operator can drop series from it. But a destination
// that takes series from another one may not have their earlier batches: it was added later, or has already passed
// them. So their former owner still sends those batches, with its former rules. A series has moved if
//
//   - another destination, the taker, began to keep it after the batch;
//   - the owner stopped keeping it with the same change of the configuration, or with a later one that edits a filter
//     on the same label; and
//   - the taker still keeps it, or a destination that has changed since does.
package moved

import (
	"slices"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/fsm"
)

// Moves are the changes by which series may have left one destination. They never change. A nil pointer has none.
type Moves struct {
	own, others []change // in the order of the log
	takeovers   []change // those of the others that one of own may belong to
}

type change struct {
	index         uint64
	destination   string
	before, after *Rules // nil keeps nothing
	present       *Rules
	labels        []model.LabelName // see changedLabels
}

// mayHandOverTo reports whether the series that c drops may be meant for the destination of another change.
func (c *change) mayHandOverTo(taker *change) bool {
	isShared := func(name model.LabelName) bool { return slices.Contains(taker.labels, name) }
	return c.index == taker.index || c.index > taker.index && slices.ContainsFunc(c.labels, isShared)
}

// Find returns the moves from a destination while it had an account, or nil. all is in the order of the log.
func Find(all []fsm.Change, destination, account string) *Moves {
	isOwn := func(c fsm.Change) bool {
		return c.Destination == destination && c.Before.Account == account && c.Before.Rules != "" && !c.IsGivenUp
	}
	if !slices.ContainsFunc(all, isOwn) {
		return nil
	}
	m, present := &Moves{}, map[string]*Rules{}
	for _, c := range slices.Backward(all) {
		if c.Before.Rules == c.After.Rules {
			continue
		}
		next := change{index: c.Index, destination: c.Destination, before: Decode(c.Before.Rules), after: Decode(c.After.Rules)}
		if present[c.Destination] == nil || c.Destination == "" {
			present[c.Destination] = next.after
		}
		next.present = present[c.Destination]
		next.labels = changedLabels(next.before, next.after)
		if c.Destination != destination {
			m.others = append(m.others, next)
		} else if isOwn(c) && next.before != nil && len(next.after.filters()) > 0 {
			m.own = append(m.own, next)
		}
	}
	slices.Reverse(m.own)
	slices.Reverse(m.others)
	for _, taker := range m.others {
		isRelated := slices.ContainsFunc(m.own, func(own change) bool { return own.mayHandOverTo(&taker) })
		if isRelated && mayKeepMore(taker.before, taker.after) {
			m.takeovers = append(m.takeovers, taker)
		}
	}
	if len(m.takeovers) == 0 {
		return nil
	}
	return m
}

// End returns the index from which no batch has moved series.
func (m *Moves) End() uint64 {
	if m == nil {
		return 0
	}
	return m.takeovers[len(m.takeovers)-1].index
}

// Takers returns the destinations that may have taken series of the batch at an index. A forgotten one has no name.
func (m *Moves) Takers(index uint64) (names []string) {
	for i := range m.takeovers {
		if t := &m.takeovers[i]; t.index > index && !slices.Contains(names, t.destination) {
			names = append(names, t.destination)
		}
	}
	return names
}

// Former returns the rules with which a series in the batch at an index is still sent, although the present rules drop
// it, and its taker. It returns nil if the series has not moved. keeps applies rules to the series.
func (m *Moves) Former(index uint64, keeps func(*Rules) bool) (former *Rules, taker string) {
	has := func(r *Rules) bool { return r != nil && keeps(r) }
	drops := func(c change) bool { return c.index > index && has(c.before) && !has(c.after) }
	if !slices.ContainsFunc(m.own, drops) { // most series are those of other teams
		return nil, ""
	}
	for i := range m.takeovers {
		t := &m.takeovers[i]
		if t.index <= index || !has(t.after) || has(t.before) {
			continue
		}
		own := slices.IndexFunc(m.own, func(c change) bool { return c.mayHandOverTo(t) && drops(c) })
		if own >= 0 && slices.ContainsFunc(m.others, func(c change) bool { return c.index >= t.index && has(c.present) }) {
			return m.own[own].before, t.destination
		}
	}
	return nil, ""
}
