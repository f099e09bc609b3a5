package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// refilledMax bounds the refilled periods that are remembered. They matter for hours at most, so the oldest are forgotten.
const refilledMax = 256

// refills keeps two writers from adding the same old samples to a group.
type refills struct {
	holders map[GroupID]string // the run that has the lease on a group
	sent    []refilled         // the oldest first
}

// refilled is a period to which a refill has sent samples.
type refilled struct {
	group       GroupID
	destination string // Level9; empty if it may be any
	Period
}

func (r *refills) encodeOrDecode(c *codec) {
	codeMap(c, &r.holders, GroupID.Compare, (*GroupID).encodeOrDecode, func(run *string, c *codec) { c.names(run) })
	codeList(c, &r.sent, func(sent *refilled, c *codec) {
		sent.group.encodeOrDecode(c)
		sent.Period.encodeOrDecode(c)
		if c.level9() {
			c.names(&sent.destination)
		}
	})
}

// LeaseOp gives a run of refill the lease on all of Groups, or fails with ErrInUse. Without Groups, it ends the run's lease.
// Meanwhile no standby adds to a gap of these groups. The state has no clock, so the leader ends a lease whose holder has
// died. The command may be applied twice, and needs Level7.
type LeaseOp struct {
	Run    string    `json:"run"`
	Groups []GroupID `json:"groups,omitempty"`
	Time   int64     `json:"time"`
}

func (o *LeaseOp) encodeOrDecode(c *codec) {
	c.names(&o.Run)
	c.require(o.Run != "", "a lease has no run")
	codeList(c, &o.Groups, (*GroupID).encodeOrDecode)
	c.ints(&o.Time)
}

// applyTo gives a run of the refill command the lease on o.Groups, and ends its lease on all other groups. A lease
// makes the run the only writer of old samples to a group, so the command fails if another run holds one of them.
func (o *LeaseOp) applyTo(s *state, _ uint64) error {
	r := &s.refills
	if s.featureLevel < Level7 {
		return needsLevel("a lease", Level7)
	}
	if len(r.holders)+len(o.Groups) > GroupsMax {
		return fmt.Errorf("lease: %w: %d groups", ErrLimit, GroupsMax)
	}
	for _, id := range o.Groups {
		if holder := r.holders[id]; holder != "" && holder != o.Run {
			return fmt.Errorf("group %q is %w by another refill", id.Name, ErrInUse)
		}
	}
	if r.holders == nil {
		r.holders = map[GroupID]string{}
	}
	maps.DeleteFunc(r.holders, func(_ GroupID, holder string) bool { return holder == o.Run })
	for _, id := range o.Groups {
		r.holders[id] = o.Run
	}
	return nil
}

// recordRefill remembers that the refill command has copied a group's samples of the period p from the Prometheus
// servers. It joins p with the remembered periods that it touches. It also seals the gaps there, so that a standby can
// no longer add old samples to them. That matters if the refill leaves its gap open, as when it is interrupted: a
// standby that catches up afterwards would put its own scrapes between the refilled ones.
func (s *state) recordRefill(id GroupID, destination string, p Period) {
	r := &s.refills
	if s.featureLevel < Level9 {
		destination = ""
	}
	var others []refilled
	for _, known := range r.sent {
		if known.group == id && known.destination == destination && known.touches(p) {
			p = Period{min(p.From, known.From), max(p.To, known.To)}
		} else {
			others = append(others, known)
		}
	}
	sent := refilled{id, destination, p}
	r.sent = append(others[max(len(others)+1-refilledMax, 0):], sent)
	for i := range s.gaps.list {
		sent.seal(&s.gaps.list[i])
	}
}

// seal marks a new gap (a period of missing samples) as Sealed if the refill command has already sent samples for that
// time. No standby may then add its own scrapes between the refilled ones.
func (r *refills) seal(g *GapRecord) {
	for _, sent := range r.sent {
		sent.seal(g)
	}
}

// seal marks a gap (a period of missing samples) as Sealed if it may overlap r, a period for which the refill command
// has sent samples of the same group. No standby may then add its own scrapes between the refilled ones.
func (r refilled) seal(g *GapRecord) {
	if g.Group != nil && *g.Group == r.group && g.Reaches(r.Period) {
		g.Sealed = true
	}
}

// Leases returns, by group, the ID of the refill run that has leased the group. While the lease lasts, only that run
// may add old samples to the group.
func (f *FSM) Leases() map[GroupID]string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return maps.Clone(f.state.refills.holders)
}

// RefilledAt returns the periods of a group for which refills have lately sent samples to one destination, or to any if
// the name is empty. They are sorted and do not overlap. Records from below feature level 9 name no destination, and
// count for all.
func (f *FSM) RefilledAt(id GroupID, destination string) (periods []Period) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var all []Period
	for _, sent := range f.state.refills.sent {
		if sent.group == id && (destination == "" || sent.destination == "" || sent.destination == destination) {
			all = append(all, sent.Period)
		}
	}
	slices.SortFunc(all, func(a, b Period) int { return cmp.Compare(a.From, b.From) })
	for _, p := range all {
		if last := len(periods) - 1; last >= 0 && periods[last].touches(p) {
			periods[last].To = max(periods[last].To, p.To)
		} else {
			periods = append(periods, p)
		}
	}
	return periods
}
