package fsm

import (
	"fmt"
	"slices"
)

// Operations of GapOp.
const (
	OpAdd         = "add"
	OpClose       = "close"
	OpAcknowledge = "acknowledge"
)

// GapsPerCommand is how many gaps certainly fit into one command.
const GapsPerCommand = 16

// GapOp changes the list of gaps. It may be applied twice, and needs Level5. Op is one of
//
//   - add: Gaps are listed. Those with an ID are listed as they are, as when a log is rebuilt;
//   - close: for each of Gaps, its Period is no longer missing in the gaps of its Group and Destination, for the reason
//     in its ClosedBy. Without a Group, that holds for all groups at the Destination;
//   - acknowledge: the gaps that have the ID, Group, Destination and Cause of one of Gaps are no problem any more. A
//     field that is empty matches all.
type GapOp struct {
	Op   string      `json:"op"`
	Gaps []GapRecord `json:"gaps"`
	Time int64       `json:"time"`
}

func (o *GapOp) encodeOrDecode(c *codec) {
	c.operation(&o.Op, OpAdd, OpClose, OpAcknowledge)
	codeList(c, &o.Gaps, (*GapRecord).encodeOrDecode)
	c.require(len(o.Gaps) <= GapsPerCommand, "too many gaps")
	for i := range o.Gaps {
		c.require(o.Gaps[i].From <= o.Gaps[i].To, "a gap ends before it begins")
	}
	c.ints(&o.Time)
}

// applyTo changes the list of gaps, the periods of missing samples. Depending on o.Op, each of o.Gaps is a gap to add,
// a period that is now stored, or a filter for the gaps that an operator acknowledges.
func (o *GapOp) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level5 {
		return needsLevel("the list of gaps", Level5)
	}
	for i := range o.Gaps {
		switch g := &o.Gaps[i]; o.Op {
		case OpAdd:
			s.addGap(*g, o.Time)
		case OpClose:
			s.closeGaps(g, o.Time)
		default:
			s.acknowledgeGaps(g)
		}
	}
	return nil
}

// selects uses g as a filter: it reports whether o has the ID, Group, Destination and Cause of g. A field that is empty
// in g matches every gap.
func (g *GapRecord) selects(o *GapRecord) bool {
	switch {
	case g.ID != 0 && g.ID != o.ID, g.Cause != "" && g.Cause != o.Cause:
		return false
	case g.Destination != "" && g.Destination != o.Destination:
		return false
	}
	return g.Group == nil || o.Group != nil && *o.Group == *g.Group
}

// acknowledgeGaps marks the open gaps that match selection as acknowledged by an operator, so that they are no longer
// reported as a problem. Of the provisional gaps, which are not in the list yet, it marks only an ongoing silence (To
// is 0).
func (s *state) acknowledgeGaps(selection *GapRecord) {
	for i := range s.gaps.list {
		if g := &s.gaps.list[i]; selection.selects(g) && !g.IsClosed() {
			g.Acknowledged = true
		}
	}
	for _, group := range s.groups.byID {
		// Readers may still have the old slice.
		group.watch.Provisional = slices.Clone(group.watch.Provisional)
		for i := range group.watch.Provisional {
			if g := &group.watch.Provisional[i]; selection.selects(g) && g.To == 0 {
				g.Acknowledged = true
			}
		}
	}
}

// closeGaps records that stored.Period is no longer missing, by removing it from the gaps of stored's group and
// destination. These gaps are then sealed: no standby may add old samples (late batches) to them. From Level6 on, a gap
// stays unsealed if late batches have brought the period, because their source may still send the rest.
//
// A refill copies samples from the Prometheus servers to one destination only. If it restores a gap that all
// destinations share (isOfAll), the restored parts are listed again as gaps of each other destination (passedOn).
func (s *state) closeGaps(stored *GapRecord, now int64) {
	selection := GapRecord{Group: stored.Group, Destination: stored.Destination}
	isByOwnSource := stored.ClosedBy == ClosedByLate && s.featureLevel >= Level6 // which may still bring the rest
	var passedOn []GapRecord
	for i := range s.gaps.list {
		g := &s.gaps.list[i]
		isOwn := selection.selects(g) && g.Destination == stored.Destination
		isOfAll := stored.ClosedBy == ClosedByRefill && g.Destination == "" && (&GapRecord{Group: stored.Group}).selects(g)
		if !isOwn && !isOfAll {
			continue
		}
		for _, part := range g.narrow(stored.Period, stored.ClosedBy) {
			g.Sealed = g.Sealed || !isByOwnSource
			if !isOwn {
				passedOn = append(passedOn, GapRecord{
					Group: g.Group, Period: part, Interval: g.Interval, Cause: g.Cause, Found: g.Found, Acknowledged: g.Acknowledged,
				})
			}
		}
	}
	for _, d := range s.sortedDestinations() {
		if d.Name != stored.Destination {
			s.listGapsForDestination(passedOn, d, now)
		}
	}
}

// listGapsForDestination lists each of gaps as a period that is missing at the destination d. It omits the time before
// d was added to the cluster (d.Added), because d was never meant to receive those samples.
func (s *state) listGapsForDestination(gaps []GapRecord, d *Destination, now int64) {
	isAddedKnown := d.Added != 0 && d.Added <= now // otherwise a clock was wrong
	for _, g := range gaps {
		if isAddedKnown && g.To <= d.Added {
			continue
		}
		if isAddedKnown {
			g.From = max(g.From, d.Added)
		}
		g.Destination = d.Name
		s.addGap(g, now)
	}
}

// GapWatch is what the next leader needs in order to continue looking for a group's gaps. As a command it replaces the
// group's previous record. It may be applied twice, and needs Level5.
type GapWatch struct {
	Group    GroupID `json:"group"`
	Interval int64   `json:"interval"` // the usual interval in milliseconds; 0 for a sender without a rhythm
	HasUp    bool    `json:"has_up,omitempty"`
	// Provisional are the gaps that may still shrink or vanish. The last may be the silence of the group, with To = 0.
	Provisional []GapRecord `json:"provisional,omitempty"`
	// Final are the gaps that this command lists.
	Final []GapRecord `json:"final,omitempty"`
	Time  int64       `json:"time"`
}

func (w *GapWatch) encodeOrDecode(c *codec) {
	w.Group.encodeOrDecode(c)
	c.ints(&w.Interval, &w.Time)
	c.bool(&w.HasUp)
	codeList(c, &w.Provisional, (*GapRecord).encodeOrDecode)
	codeList(c, &w.Final, (*GapRecord).encodeOrDecode)
	c.require(len(w.Provisional)+len(w.Final) <= GapsPerCommand, "too many gaps")
	for _, g := range slices.Concat(w.Provisional, w.Final) {
		c.require(g.ID == 0 && g.subject() == gapSubject{group: w.Group, hasGroup: true}, "a gap is not a new one of its group")
	}
}

// applyTo stores what the leader knows about a group's missing periods, so that the next leader can continue. It
// replaces the group's provisional gaps, which may still shrink or vanish, and moves w.Final to the list of gaps. If an
// operator has acknowledged a provisional gap, the gap of the command that begins at the same time stays acknowledged.
func (w *GapWatch) applyTo(s *state, _ uint64) error {
	group := s.groups.byID[w.Group]
	switch {
	case s.featureLevel < Level5:
		return needsLevel("the list of gaps", Level5)
	case group == nil:
		return fmt.Errorf("gaps: %w", s.groups.unknownGroup(w.Group))
	}
	for _, known := range group.watch.Provisional {
		for _, list := range [][]GapRecord{w.Provisional, w.Final} {
			for i := range list {
				list[i].Acknowledged = list[i].Acknowledged || known.Acknowledged && known.From == list[i].From
			}
		}
	}
	for _, g := range w.Final {
		s.addGap(g, w.Time)
	}
	group.watch = *w
	group.watch.Final = nil
	return nil
}

// listProvisionalGaps moves the provisional gaps of a group to the list of final gaps, so that they survive when an
// operator forgets the group. An ongoing silence (To is 0) ends now, and counts as acknowledged.
func (s *state) listProvisionalGaps(group *Group, now int64) {
	for _, g := range group.watch.Provisional {
		if g.To == 0 {
			g.To = max(now, g.From)
			g.Acknowledged = true
		}
		s.addGap(g, now)
	}
}

// GapWatch returns what a leader has last recorded about a group's scrape interval and provisional gaps, or the zero
// value. known reports whether the group exists.
func (f *FSM) GapWatch(id GroupID) (w GapWatch, known bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	g := f.state.groups.find(id)
	return g.watch, g != &noGroup
}

// SendsUp reports whether the group sends the metric `up` at a regular interval, which shows that its sources are
// servers that scrape. It is false below feature level 5, which does not record this.
func (g *Group) SendsUp() bool { return g.watch.HasUp }
