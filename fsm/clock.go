package fsm

import (
	"fmt"
	"time"
)

// The state has no clock. Its times come from batches and commands, and only grow. This file keeps a clock that was wrong
// for a while from deciding anything for good.

// ClockJumpMax is the most time that counts as having passed between two batches, from Level3 on. A longer time may be an
// outage, or a clock that is wrong. So the log keeps more after an outage, and loses nothing to a clock.
const ClockJumpMax = 10 * time.Minute

// ClockOp sets back the times that lie after Time. The leader proposes it when all who still send have been behind them
// for a while. It needs Level3.
type ClockOp struct {
	// Group is the group whose newest times are set back. Without one, the times of the log's margin and retention are.
	Group *GroupID `json:"group,omitempty"`
	Time  int64    `json:"time"`
}

func (o *ClockOp) encodeOrDecode(c *codec) {
	codeOptional(c, &o.Group, (*GroupID).encodeOrDecode)
	c.ints(&o.Time)
}

func (o *ClockOp) applyTo(s *state, _ uint64) error {
	switch {
	case s.featureLevel < Level3:
		return needsLevel("the command to set a clock back", Level3)
	case o.Group == nil:
		s.setLogClockBack(o.Time)
	case s.groups.byID[*o.Group] == nil:
		return fmt.Errorf("set a clock back: %w", s.groups.unknownGroup(*o.Group))
	default:
		s.groups.setClockBack(s.groups.byID[*o.Group], o.Time)
	}
	return nil
}

func (m *groups) setClockBack(g *Group, to int64) {
	for _, at := range []*int64{&g.NewestAccepted, &g.NewestFilled, &g.Since, &g.touched} {
		*at = min(*at, to)
	}
	for i := range g.Sources {
		g.Sources[i].Newest = min(g.Sources[i].Newest, to)
	}
	if open := g.OpenSwitchover; open != nil && open.Boundary > to+FutureMax.Milliseconds() {
		g.OpenSwitchover = nil // its cutoffs would drop all samples
		delete(m.open, g)
	}
}

// setLogClockBack makes the entries with later times younger. So nothing is given up sooner by it.
func (s *state) setLogClockBack(to int64) {
	s.changeLogTimes(func(at int64) int64 { return min(at, to) })
	latest := to + max(HoldFor.Milliseconds(), s.retained.Duration)
	s.changeHoldTimes(func(until int64) int64 { return min(until, latest) })
	for _, g := range s.groups.byID {
		g.touched = min(g.touched, to)
	}
}

// followClockJump keeps the ages of entries and holds when the time of a batch lies far ahead.
func (s *state) followClockJump(to int64) {
	jump := to - s.marks.clock - ClockJumpMax.Milliseconds()
	if s.featureLevel < Level3 || len(s.marks.list) == 0 || to <= s.marks.clock || jump <= 0 {
		return
	}
	later := func(at int64) int64 { return at + jump }
	s.changeLogTimes(later)
	s.changeHoldTimes(later)
	// For the margin no time has passed at all: the next switchover of each group needs its last batches.
	s.marks.clock = to
	for i := range s.marks.list {
		s.marks.list[i].time += ClockJumpMax.Milliseconds()
	}
}

func (s *state) changeLogTimes(change func(int64) int64) {
	s.marks.clock = change(s.marks.clock)
	for _, list := range [][]mark{s.marks.list, s.retained.marks} {
		for i := range list {
			list[i].time = change(list[i].time)
		}
	}
}

func (s *state) changeHoldTimes(change func(int64) int64) {
	for _, d := range s.destinations {
		for i := range d.Holds {
			d.Holds[i].Until = change(d.Holds[i].Until)
		}
	}
}

// LogClock returns the latest time of all batches, by which the log ages; Unix milliseconds, 0 before the first batch.
func (f *FSM) LogClock() int64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.marks.clock
}
