package fsm

import (
	"fmt"
	"math"
	"slices"
)

// Switchover makes the source To current. It fails if the group's epoch is no longer FromEpoch, or if an operator's command or a limit
// forbids it. A new group has epoch 0.
type Switchover struct {
	Group     GroupID `json:"group"`
	FromEpoch uint64  `json:"from_epoch"`
	To        string  `json:"to"`
	Reason    string  `json:"reason"` // one of the Reason constants
	Time      int64   `json:"time"`
	// CutoffsFrom is the lowest index whose batches count for the cutoffs, see MarginStart. 0 means that this switchover has no cutoffs of
	// its own.
	CutoffsFrom uint64 `json:"cutoffs_from,omitempty"`
}

func (e *Switchover) encodeOrDecode(c *codec) {
	e.Group.encodeOrDecode(c)
	c.names(&e.To, &e.Reason)
	c.require(e.To != "" && e.Reason != "", "no source or no reason")
	c.uints(&e.FromEpoch, &e.CutoffsFrom)
	c.ints(&e.Time)
}

// PastSwitchover is a switchover in a group's history.
type PastSwitchover struct {
	At           int64 // time of the switchover, Unix milliseconds
	Epoch        uint64
	From         string // the source that was current before; empty for the first switchover
	To           string
	Reason       string
	Boundary     int64 // time of the group's newest accepted sample before the switchover
	Backfilled   uint64
	Deduplicated uint64
	LargestGap   int64 // largest gap that the switchover left in a series, in milliseconds
}

func (p *PastSwitchover) encodeOrDecode(c *codec) {
	c.names(&p.From, &p.To, &p.Reason)
	c.uints(&p.Epoch, &p.Backfilled, &p.Deduplicated)
	c.ints(&p.At, &p.Boundary, &p.LargestGap)
}

// OpenSwitchover is a switchover that still needs its cutoffs. The leader builds the cutoffs from the batches in the log. The state
// remembers only at which index the leader begins.
type OpenSwitchover struct {
	Epoch    uint64 // epoch that began with the switchover; of several open switchovers, the last epoch
	From     uint64 // lowest index whose batches count for the cutoffs; 0: none do, see HoldsLog
	Index    uint64 // index of the switchover; the batches above it come from the new source
	Boundary int64  // time of the group's newest accepted sample before the switchover
}

// HoldsLog says whether the log is kept for the cutoffs of this switchover. If not, its backfill is over, and a new leader takes Boundary
// as the cutoff of all series.
func (o OpenSwitchover) HoldsLog() bool { return o.From > 0 }

func (o *OpenSwitchover) encodeOrDecode(c *codec) {
	c.uints(&o.Epoch, &o.From, &o.Index)
	c.ints(&o.Boundary)
	c.require(o.From <= o.Index, "cutoffs begin behind their switchover")
}

func (e *Switchover) applyTo(s *state, index uint64) error {
	if err := s.groups.switchOver(e, index, &s.marks); err != nil {
		return fmt.Errorf("switch group %q to %q: %w", e.Group.Name, e.To, err)
	}
	return nil
}

func (m *groups) switchOver(e *Switchover, index uint64, marks *marks) error {
	if err := e.checkGroup(m.find(e.Group)); err != nil {
		return err
	}
	g := m.byID[e.Group]
	if g == nil {
		if len(m.byID) >= GroupsMax && !m.forgetIdleGroups(marks.clock) {
			return fmt.Errorf("%w: %d groups", ErrLimit, GroupsMax)
		}
		g = m.create(e.Group)
	}
	to := m.findOrAddSource(g, e.To).Name
	if to != e.To {
		return fmt.Errorf("%w: %d sources", ErrLimit, SourcesMax)
	}
	g.Epoch++
	if len(g.History) >= HistoryMax {
		g.History = slices.Delete(g.History, 0, len(g.History)-HistoryMax+1)
	}
	g.History = append(g.History, PastSwitchover{
		At: e.Time, Epoch: g.Epoch, From: g.Current, To: to, Reason: e.Reason, Boundary: g.NewestAccepted,
	})
	addToCount(&g.Switchovers, e.Reason, 1)
	m.openSwitchover(g, e, index, marks.longestMarginStart())
	if g.Promoted != ServerOf(to) && e.Reason != ReasonPath && !isWeakerThanPromotion(e.Reason) {
		g.Promoted = "" // the promotion ends, because another source took over
	}
	g.Current, g.Since = to, e.Time
	g.noteActivity(e.Time)
	return nil
}

// checkGroup checks whether the leader's decision is still right when it is applied. Another command may have come before it in the log.
func (e *Switchover) checkGroup(g *Group) error {
	switch {
	case g.Epoch != e.FromEpoch:
		return fmt.Errorf("%w: %d, not %d", ErrEpoch, g.Epoch, e.FromEpoch)
	case g.Current == e.To:
		return fmt.Errorf("%w: it is current already", ErrEpoch)
	case g.Pinned != "" && g.Pinned != ServerOf(e.To):
		return fmt.Errorf("%w: %q is pinned", ErrOverruled, g.Pinned)
	case g.Promoted != "" && g.Promoted == ServerOf(g.Current) && isWeakerThanPromotion(e.Reason):
		return fmt.Errorf("%w: %q was promoted", ErrOverruled, g.Promoted)
	}
	return nil
}

// isWeakerThanPromotion says whether a switchover for this reason is weaker than a promotion. Then the switchover does not end the
// promotion.
func isWeakerThanPromotion(reason string) bool {
	return reason == ReasonWeight || reason == ReasonLag || reason == ReasonPartial
}

// openSwitchover remembers from which index the cutoffs of a switchover are built. If the switchover before still needs its cutoffs, the
// new cutoffs begin at the index of the old ones. The source in between may not have delivered everything that the first source had missed.
// But that index is raised to oldest: otherwise a group that switches over again and again would fill the log.
func (m *groups) openSwitchover(g *Group, e *Switchover, index, oldest uint64) {
	before := g.OpenSwitchover
	if g.Current == "" || e.CutoffsFrom == 0 && before == nil {
		return
	}
	from := index
	if e.CutoffsFrom > 0 {
		from = min(from, e.CutoffsFrom)
	}
	if before != nil && before.HoldsLog() {
		from = min(from, max(before.From, oldest))
	}
	g.OpenSwitchover = &OpenSwitchover{Epoch: g.Epoch, From: from, Index: index, Boundary: g.NewestAccepted}
	m.open[g] = struct{}{}
}

// lowestCutoffsFrom returns the lowest index that an open switchover needs for its cutoffs. If none holds the log, it returns the
// largest possible index.
func (m *groups) lowestCutoffsFrom() uint64 {
	lowest := uint64(math.MaxUint64)
	for g := range m.open {
		if g.OpenSwitchover.HoldsLog() {
			lowest = min(lowest, g.OpenSwitchover.From)
		}
	}
	return lowest
}

// SwitchoverEnd says that a switchover no longer needs its cutoffs: the newest sample of each live request is above them. It fails if
// another switchover has followed.
type SwitchoverEnd struct {
	Group GroupID `json:"group"`
	Epoch uint64  `json:"epoch"`
	Time  int64   `json:"time"`
	// LogOnly says that the cutoffs stay, and that the switchover only stops holding the log.
	LogOnly  bool  `json:"log_only,omitempty"`
	Boundary int64 `json:"boundary,omitempty"` // with LogOnly: time of the newest sample from which the cutoffs were built
}

func (e *SwitchoverEnd) encodeOrDecode(c *codec) {
	e.Group.encodeOrDecode(c)
	c.uints(&e.Epoch)
	c.ints(&e.Time, &e.Boundary)
	c.bool(&e.LogOnly)
}

func (e *SwitchoverEnd) applyTo(s *state, _ uint64) error {
	g := s.groups.find(e.Group)
	if g.OpenSwitchover == nil || g.OpenSwitchover.Epoch != e.Epoch {
		return fmt.Errorf("end the cutoffs of group %q, epoch %d: %w: there are none", e.Group.Name, e.Epoch, ErrEpoch)
	}
	if e.LogOnly {
		released := *g.OpenSwitchover // a copy, because readers of the state share the old value
		released.From, released.Boundary = 0, max(released.Boundary, e.Boundary)
		g.OpenSwitchover = &released
		return nil
	}
	g.OpenSwitchover = nil
	delete(s.groups.open, g)
	g.noteActivity(e.Time)
	return nil
}
