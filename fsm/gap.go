package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Causes of gaps. The cause of a destination's gap may also be a reason for which samples are dropped.
const (
	CauseAway     = "away"     // highlander had no leader
	CauseRejected = "rejected" // highlander rejected writes
	CauseSilent   = "silent"   // highlander accepted writes, and the sources sent nothing for the period
	CauseRepair   = "repair"   // `wal repair` could not read a part of the backlog
	CauseMoved    = "moved"    // series had moved to the destination, and their former owner got another account
	CauseSeveral  = "several"  // gaps with different causes were merged
	// CauseUnconfirmed means that the storage has acknowledged an old backlog, and may then have discarded it.
	CauseUnconfirmed = "unconfirmed"
)

// What has closed or narrowed a gap.
const (
	ClosedByLate   = "late_batches"
	ClosedBySource = "source" // the current source sent the period after all
	ClosedByReplay = "replay"
	ClosedByRefill = "refill"
)

const (
	gapMin       = 30 * time.Second
	gapIntervals = 3
	missingMax   = 8 // periods in GapRecord.Missing
)

// GapThreshold returns the longest time without a sample that does not count as a gap, for a group whose usual scrape
// interval is interval. Both are in milliseconds.
func GapThreshold(interval int64) int64 { return max(gapMin.Milliseconds(), gapIntervals*interval) }

// Period is a span of sample time, in Unix milliseconds.
type Period struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

func (p *Period) encodeOrDecode(c *codec) { c.ints(&p.From, &p.To) }

// touches reports whether two periods overlap or share an end.
func (p Period) touches(o Period) bool { return p.From <= o.To && o.From <= p.To }

// GapRecord is a period that is missing for a whole group or at a destination. With a Destination, Group says whose
// samples are missing there; nil means several groups. A gap with neither concerns several groups and destinations.
type GapRecord struct {
	ID          uint64   `json:"id,omitempty"` // the state numbers the gaps; 0 while a gap is provisional
	Group       *GroupID `json:"group,omitempty"`
	Destination string   `json:"destination,omitempty"`
	// Period lies between the last scrape before a group's gap and the first one after it. To is 0 while the group is
	// still silent. For a destination it encloses the dropped samples.
	Period
	Interval int64  `json:"interval,omitempty"` // the group's usual interval in milliseconds; 0 if it is not known
	Cause    string `json:"cause"`
	Found    int64  `json:"found"` // when the gap was found, or last grew
	// Missing is what is still missing of Period, in order. A listed gap without any is closed.
	Missing      []Period `json:"missing,omitempty"`
	ClosedBy     string   `json:"closed_by,omitempty"` // what has last narrowed it
	Acknowledged bool     `json:"acknowledged,omitempty"`
	// Source is the one source from which late batches are taken, and Taken counts their samples. For CauseRepair,
	// Source is the repaired node.
	Source string `json:"source,omitempty"`
	Taken  uint64 `json:"taken,omitempty"`
	// Sealed means that samples from elsewhere than Source were stored in Period, so it accepts no more late batches.
	Sealed bool `json:"sealed,omitempty"`
}

func (g *GapRecord) encodeOrDecode(c *codec) {
	c.uints(&g.ID, &g.Taken)
	codeOptional(c, &g.Group, (*GroupID).encodeOrDecode)
	c.names(&g.Destination, &g.Cause, &g.ClosedBy, &g.Source)
	c.ints(&g.From, &g.To, &g.Interval, &g.Found)
	codeList(c, &g.Missing, (*Period).encodeOrDecode)
	c.require(len(g.Missing) <= missingMax, "a gap has too many parts")
	c.bool(&g.Acknowledged)
	c.bool(&g.Sealed)
}

// IsClosed reports whether all of the gap's missing samples have been restored. It is false for a gap without an ID,
// which is still provisional and has no list of missing parts yet.
func (g *GapRecord) IsClosed() bool { return g.ID != 0 && len(g.Missing) == 0 }

// Reach returns the period, with both ends included, in which a group's gap may be missing samples. From and To are the
// last scrape of any target before the gap and the first one after it. A single target was scraped up to an interval
// before From, and resumes up to an interval after To, or up to a minute if it is scraped less often than the others.
func (g *GapRecord) Reach() Period {
	const slowInterval = 60_000
	return Period{g.From - g.Interval, g.To + max(g.Interval, slowInterval)}
}

// Reaches reports whether the period samples overlaps the time in which the gap may be missing samples. That time
// extends a scrape interval or more beyond the gap's ends, because targets are scraped at different moments.
func (g *GapRecord) Reaches(samples Period) bool { return g.Reach().touches(samples) }

// TakesLate reports whether source may still send samples for this gap, although newer samples are already stored (late
// batches). That requires a final gap (ID is set) of a whole group, into which neither another source nor anything else
// (Sealed) has written. Otherwise the scrapes of two servers would be interleaved. The gap may already be closed,
// because a source's remote_write shards send the same period at different times.
//
// within is the gap without half a scrape interval at each end. The period that a batch claims to cover,
// LateBatch.Closes, must lie in it.
func (g *GapRecord) TakesLate(source string) (within Period, takes bool) {
	isOfGroup := g.ID != 0 && g.Group != nil && g.Destination == ""
	if !isOfGroup || g.Sealed || g.Source != "" && g.Source != source {
		return Period{}, false
	}
	return Period{g.From + g.Interval/2, g.To - g.Interval/2}, true
}

// gapSubject is what a gap is about, as a key.
type gapSubject struct {
	group       GroupID
	hasGroup    bool
	destination string
}

// subject returns the group and the destination whose samples the gap is missing, as a comparable key.
func (g *GapRecord) subject() gapSubject {
	if g.Group == nil {
		return gapSubject{destination: g.Destination}
	}
	return gapSubject{*g.Group, true, g.Destination}
}

// narrow removes the period stored, whose samples have now been restored, from the gap's missing parts, and returns
// what it has removed. A remainder that is too short to count as a gap is removed too. by is the ClosedBy constant for
// what has restored the samples.
func (g *GapRecord) narrow(stored Period, by string) (taken []Period) {
	var left []Period
	for _, part := range g.Missing {
		isAtEdge := part.From < part.To && (stored.To == part.From || stored.From == part.To)
		if !part.touches(stored) || isAtEdge {
			left = append(left, part)
			continue
		}
		if stored.From-part.From > GapThreshold(g.Interval) {
			left = append(left, Period{part.From, stored.From})
			part.From = stored.From
		}
		if part.To-stored.To > GapThreshold(g.Interval) {
			left = append(left, Period{stored.To, part.To})
			part.To = stored.To
		}
		taken = append(taken, part)
	}
	if len(taken) > 0 {
		g.Missing = joinPeriods(left, -1)
		g.ClosedBy = by
	}
	return taken
}

// absorb extends g so that it also covers the gap o. Missing parts that are at most distance milliseconds apart become
// one.
func (g *GapRecord) absorb(o *GapRecord, distance int64) {
	g.Period = Period{min(g.From, o.From), max(g.To, o.To)}
	g.Missing = joinPeriods(slices.Concat(g.Missing, o.Missing), distance)
	g.Found = max(g.Found, o.Found)
}

// joinPeriods sorts periods, and joins those that are at most distance apart. While more than missingMax remain, it
// joins the two nearest. The result may thus cover more time than periods did, but never less.
func joinPeriods(periods []Period, distance int64) (joined []Period) {
	slices.SortStableFunc(periods, func(a, b Period) int { return cmp.Compare(a.From, b.From) })
	for _, p := range periods {
		if last := len(joined) - 1; last >= 0 && p.From-joined[last].To <= distance {
			joined[last].To = max(joined[last].To, p.To)
		} else {
			joined = append(joined, p)
		}
	}
	for len(joined) > missingMax {
		nearest := 1
		for i := 2; i < len(joined); i++ {
			if joined[i].From-joined[i-1].To < joined[nearest].From-joined[nearest-1].To {
				nearest = i
			}
		}
		joined[nearest-1].To = joined[nearest].To
		joined = slices.Delete(joined, nearest, nearest+1)
	}
	return joined
}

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
