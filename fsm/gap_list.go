package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

const (
	gapsMax = 2048
	// gapsKeptFor is the age below which a gap is merged at the bound, and not forgotten. Below the bound nothing is
	// forgotten, so a wrong clock costs no gap.
	gapsKeptFor = 35 * 24 * time.Hour
	// presumedInterval stands for the interval of a destination's gap whose group has none.
	presumedInterval = time.Minute
)

// gapList has the final gaps. Provisional ones are in the GapWatch of their group.
type gapList struct {
	since  int64 // when the cluster reached Level5; earlier gaps are not known
	lastID uint64
	list   []GapRecord // in the order in which they were added; Missing and Group are replaced, never changed
}

func (l *gapList) encodeOrDecode(c *codec) {
	c.ints(&l.since)
	c.uints(&l.lastID)
	codeList(c, &l.list, (*GapRecord).encodeOrDecode)
	c.require(len(l.list) <= gapsMax, "too many gaps")
}

// listedIDs returns the set of the IDs of all gaps in the list, open or closed.
func (l *gapList) listedIDs() map[uint64]bool {
	isListed := make(map[uint64]bool, len(l.list))
	for i := range l.list {
		isListed[l.list[i].ID] = true
	}
	return isListed
}

// addGap lists g, a period of missing samples, and gives it an ID. If g already has an ID, it comes from a rebuilt log,
// and is listed without the search for duplicates.
//
// Otherwise g is compared with the listed gaps of the same group, destination and cause. A group's gap that is already
// listed is ignored, because a command may be applied twice. A destination's gap extends an unacknowledged one within a
// few scrape intervals, so that continuous drops make one gap.
//
// If the refill command has already sent samples for the period, the gap is sealed: no standby may add its own.
func (s *state) addGap(g GapRecord, now int64) {
	isRestored := g.ID != 0
	if !isRestored {
		g.Missing = []Period{g.Period}
	}
	if g.Destination != "" && g.Interval == 0 {
		g.Interval = presumedInterval.Milliseconds()
		if g.Group != nil {
			g.Interval = cmp.Or(s.groups.find(*g.Group).watch.Interval, g.Interval)
		}
	}
	l, near := &s.gaps, GapThreshold(g.Interval)
	for i := len(l.list) - 1; i >= 0 && !isRestored; i-- {
		known := &l.list[i]
		if known.subject() != g.subject() || known.Cause != g.Cause {
			continue
		}
		if g.Destination == "" && known.From == g.From && known.To >= g.To {
			return
		}
		if g.Destination != "" && !known.Acknowledged && known.touches(Period{g.From - near, g.To + near}) {
			known.absorb(&g, near)
			return
		}
	}
	if !isRestored {
		g.ID = l.lastID + 1
	}
	s.refills.seal(&g)
	l.lastID = max(l.lastID, g.ID)
	l.list = append(l.list, g)
	if len(l.list) > gapsMax {
		l.makeRoom(now)
	}
}

// makeRoom shortens a full list of gaps by one. If the first gap is older than gapsKeptFor, it is forgotten, and
// l.since, the time from which the list is complete, moves past it. Otherwise two gaps are merged, so that no missing
// time is forgotten: the first two of the group and destination with the most gaps, or else the first two of the list.
func (l *gapList) makeRoom(now int64) {
	if now-l.list[0].Found > gapsKeptFor.Milliseconds() {
		l.since = max(l.since, l.list[0].To)
		l.list = slices.Delete(l.list, 0, 1)
		return
	}
	type tally struct{ count, first, second int }
	tallies := make(map[gapSubject]tally, len(l.list))
	most := tally{count: 1, first: 0, second: 1}
	for i := range l.list {
		t := tallies[l.list[i].subject()]
		switch t.count++; t.count {
		case 1:
			t.first = i
		case 2:
			t.second = i
		}
		tallies[l.list[i].subject()] = t
		if t.count > most.count {
			most = t
		}
	}
	l.list[most.first].merge(&l.list[most.second])
	l.list = slices.Delete(l.list, most.second, most.second+1)
}

// merge combines the unrelated gap o into g, to make room in a full list. The result covers all time that either was
// missing. If their groups or destinations differ, that field is cleared, which means "several". Taken counts the
// samples that a standby has sent for the gap afterwards; Sealed stops it from sending more.
func (g *GapRecord) merge(o *GapRecord) {
	if mine, other := g.subject(), o.subject(); mine.group != other.group || mine.hasGroup != other.hasGroup {
		g.Group = nil
	}
	if g.Destination != o.Destination {
		g.Destination = ""
	}
	if g.Cause != o.Cause {
		g.Cause = CauseSeveral
	}
	g.Acknowledged = (g.Acknowledged || g.IsClosed()) && (o.Acknowledged || o.IsClosed())
	g.Taken += o.Taken
	g.Sealed = true
	g.absorb(o, 0)
}

// recordLateSamples records that source has sent samples for p, a part of one of the group's gaps (missing periods).
// From then on, only this source may send samples for that gap. Below Level6, p also stops counting as missing. It
// returns false, and changes nothing, if no gap contains p and accepts samples from this source.
func (s *state) recordLateSamples(id GroupID, source string, samples uint64, p Period) bool {
	for i := range slices.Backward(s.gaps.list) {
		g := &s.gaps.list[i]
		within, takes := g.TakesLate(source)
		if !takes || *g.Group != id || p.From < within.From || p.To > within.To {
			continue
		}
		if g.Source == "" {
			g.Source = strings.Clone(source)
		}
		g.Taken += samples
		if s.featureLevel < Level6 { // from then on the leader closes what is complete, with a GapOp
			g.narrow(p, ClosedByLate)
		}
		return true
	}
	return false
}

// Gaps returns the final gaps in the order in which they were found, and then the provisional ones, which may still
// shrink or vanish, by group. since is the time from which the list is complete; it is 0 below feature level 5, where
// gaps are not recorded. The caller must not change the lists within a gap.
func (f *FSM) Gaps() (gaps []GapRecord, since int64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	lists := append(make([][]GapRecord, 0, 1+len(f.state.groups.list)), f.state.gaps.list)
	for _, g := range f.state.groups.list {
		lists = append(lists, g.watch.Provisional)
	}
	return slices.Concat(lists...), f.state.gaps.since
}

// GapsOf returns the gaps (periods of missing samples) of a whole group, open or closed. It omits provisional gaps,
// which may still change, and the gaps of single destinations. It does not allocate if there is none.
func (f *FSM) GapsOf(id GroupID) (gaps []GapRecord) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for i := range f.state.gaps.list {
		if g := &f.state.gaps.list[i]; g.Destination == "" && g.Group != nil && *g.Group == id {
			gaps = append(gaps, *g)
		}
	}
	return gaps
}
