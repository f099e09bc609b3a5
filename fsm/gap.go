package fsm

import (
	"cmp"
	"slices"
	"time"
)

// Causes of gaps. The cause of a destination's gap may also be a reason for which samples are dropped.
const (
	CauseAway     = "away"     // highlander had no leader
	CauseRejected = "rejected" // highlander rejected writes
	CauseSilent   = "silent"   // highlander accepted writes, and the sources sent nothing for the period
	CauseRepair   = "repair"   // `wal repair` could not read a part of the backlog
	CauseSeveral  = "several"  // gaps with different causes were merged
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
