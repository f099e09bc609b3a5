package fsm

import (
	"fmt"
	"time"
)

// The state has no clock. Its times come from batches and commands, and normally only increase. The code in this file
// keeps a temporarily wrong clock from having permanent effects.

// ClockJumpMax is the most time that counts as elapsed between two batches, from Level3 on. The state cannot tell
// whether a longer step is an outage or a wrong clock. With this cap, the log keeps entries longer after an outage, but
// a wrong clock never expires them early.
const ClockJumpMax = 10 * time.Minute

// ClockOp lowers the times in the state that are later than Time. The leader proposes it when the clocks of all active
// sources have been behind those times for a while. It needs Level3.
type ClockOp struct {
	// Group is the group whose times are set back. If it is nil, the times of the log's margin and retention are set
	// back instead.
	Group *GroupID `json:"group,omitempty"`
	Time  int64    `json:"time"`
}

func (o *ClockOp) encodeOrDecode(c *codec) {
	codeOptional(c, &o.Group, (*GroupID).encodeOrDecode)
	c.ints(&o.Time)
}

// applyTo undoes the effects of a clock that was ahead for a while, by capping stored times at o.Time. It caps the
// times of o.Group or, if that is nil, the times by which log entries expire.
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

// setClockBack caps a group's times at to, after a clock was ahead. Otherwise correct samples would look old until real
// time has caught up. The times are: the newest stored sample from the current source and from standbys, the last
// switchover (Since), the last activity (touched), and each source's newest sample.
//
// It also abandons a switchover in progress if the former source's newest sample (Boundary) is far beyond to. The new
// source's samples would all be dropped as already stored.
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

// setLogClockBack caps the recorded times of log entries, and each group's last activity, at to. It is used after a
// clock was ahead. Entries then only look younger, so none expires sooner. Refused samples that are kept for a replay
// (holds) expire no later than if they had been refused at to.
func (s *state) setLogClockBack(to int64) {
	s.changeLogTimes(func(at int64) int64 { return min(at, to) })
	latest := to + max(HoldFor.Milliseconds(), s.retained.Duration)
	s.changeHoldTimes(func(until int64) int64 { return min(until, latest) })
	for _, g := range s.groups.byID {
		g.touched = min(g.touched, to)
	}
	for _, d := range s.destinations {
		d.Unconfigured = min(d.Unconfigured, to)
	}
}

// followClockJump keeps a clock that jumps ahead from expiring the whole log. to is the time of a new batch, and
// s.marks.clock is the latest time of any earlier one. If they are more than ClockJumpMax apart, the recorded times of
// entries move forward too, so that the entries age by only ClockJumpMax. So does the expiry of refused samples that
// are kept for a replay (holds). s.marks.list has the times of the margin, the recent entries that a switchover needs.
func (s *state) followClockJump(to int64) {
	jump := to - s.marks.clock - ClockJumpMax.Milliseconds()
	if s.featureLevel < Level3 || len(s.marks.list) == 0 || to <= s.marks.clock || jump <= 0 {
		return
	}
	later := func(at int64) int64 { return at + jump }
	s.changeLogTimes(later)
	s.changeHoldTimes(later)
	// The margin does not age at all, because the next switchover of each group needs the group's last batches.
	s.marks.clock = to
	for i := range s.marks.list {
		s.marks.list[i].time += ClockJumpMax.Milliseconds()
	}
}

// changeLogTimes applies change to the log's clock (the latest time of any batch), and to the marks, which record when
// entries were written.
func (s *state) changeLogTimes(change func(int64) int64) {
	s.marks.clock = change(s.marks.clock)
	for _, list := range [][]mark{s.marks.list, s.retained.marks} {
		for i := range list {
			list[i].time = change(list[i].time)
		}
	}
}

// changeHoldTimes applies change to the expiry of every hold. A hold keeps refused samples in the log for a replay.
func (s *state) changeHoldTimes(change func(int64) int64) {
	for _, d := range s.destinations {
		for i := range d.Holds {
			d.Holds[i].Until = change(d.Holds[i].Until)
		}
	}
}

// LogClock returns the latest time of any batch in Unix milliseconds, or 0 before the first batch. The age of log
// entries is measured against it.
func (f *FSM) LogClock() int64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.marks.clock
}
