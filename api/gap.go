package api

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// The admin routes about gaps.
const (
	GapsPath = "/v1/gaps" // GET returns a GapList
	GapPath  = "/v1/gap"  // POST takes a GapChange, and returns a GapEffect
)

// States of a gap.
const (
	GapOpen         = "open"
	GapClosed       = "closed"
	GapAcknowledged = "acknowledged"
)

// Gap is a period that is missing for a whole group or at a destination. If Destination is set, Group is the group
// whose samples are missing there, or empty if there are several.
type Gap struct {
	ID          uint64    `json:"id,omitempty"` // absent while the group is still silent
	Tenant      string    `json:"tenant,omitempty"`
	Group       string    `json:"group,omitempty"`
	Destination string    `json:"destination,omitempty"`
	From        time.Time `json:"from,omitzero"` // absent if a repair could not tell
	To          time.Time `json:"to,omitzero"`   // absent while the group is still silent
	Cause       string    `json:"cause"`
	State       string    `json:"state"`
	FoundAt     time.Time `json:"found_at"`
	// Missing is what is still missing between From and To.
	Missing         []Period `json:"missing,omitempty"`
	ClosedBy        string   `json:"closed_by,omitempty"` // what has closed or narrowed it
	IntervalSeconds float64  `json:"interval_seconds,omitzero"`
	LateSource      string   `json:"late_source,omitempty"` // the source from which late batches were taken
	LateSamples     uint64   `json:"late_samples,omitempty"`
	// Refills has an entry for each destination at which verify.refill_gaps applies to the gap. Refill is the first
	// entry that was given up, or else the first entry.
	Refill  *GapRefill  `json:"refill,omitempty"`
	Refills []GapRefill `json:"refills,omitempty"`
	// LacksQueryURL is true if the node's configuration has no query URL for Destination.
	LacksQueryURL bool `json:"lacks_query_url,omitempty"`
	// Site is true if the group is a remote site, where a refill has to run.
	Site bool `json:"site,omitempty"`
}

// Period is a span of sample time.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// NewPeriod converts a period from the replicated state.
func NewPeriod(p fsm.Period) Period { return Period{timeOf(p.From), timeOf(p.To)} }

// GapList has gaps, in the order in which they were found.
type GapList struct {
	// Since is the time from which gaps are recorded.
	Since time.Time `json:"since,omitzero"`
	Gaps  []Gap     `json:"gaps"`
	// Provisional has the periods without samples that have ended, but that a source may still send.
	Provisional []Gap `json:"provisional,omitempty"`
}

// NewGapList converts the gaps in the replicated state. Gaps has a provisional gap (ID is 0) only if it is an
// ongoing silence (To is 0), because other provisional gaps usually disappear within seconds.
func NewGapList(records []fsm.GapRecord, since int64) GapList {
	list := GapList{Since: timeOf(since), Gaps: []Gap{}}
	for i := range records {
		if r := &records[i]; r.ID != 0 || r.To == 0 {
			list.Gaps = append(list.Gaps, NewGap(r))
		} else {
			list.Provisional = append(list.Provisional, NewGap(r))
		}
	}
	return list
}

// NewGap converts one gap from the replicated state, whose times are in milliseconds. r.Taken counts the samples that
// late batches have added to the gap, and r.Source is the source that has sent them.
func NewGap(r *fsm.GapRecord) Gap {
	g := Gap{
		ID: r.ID, Destination: r.Destination, From: timeOf(r.From), To: timeOf(r.To), Cause: r.Cause, State: GapOpen,
		FoundAt: timeOf(r.Found), ClosedBy: r.ClosedBy, IntervalSeconds: float64(r.Interval) / 1000, LateSamples: r.Taken,
	}
	if r.Group != nil {
		g.Tenant, g.Group = r.Group.Tenant, r.Group.Name
	}
	if r.Taken > 0 {
		g.LateSource = fsm.ServerOf(r.Source)
	}
	for _, p := range r.Missing {
		g.Missing = append(g.Missing, NewPeriod(p))
	}
	if r.IsClosed() {
		g.State = GapClosed
	} else if r.Acknowledged {
		g.State = GapAcknowledged
	}
	return g
}

// timeOf converts Unix milliseconds; 0 becomes the zero time. A sender may write any timestamp, and JSON has only the
// years up to 9999.
func timeOf(ms int64) time.Time {
	const latest = 253402300799000
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(min(max(ms, 1), latest)).UTC()
}

// GapChange has the arguments of a command about gaps. Empty fields match all gaps.
type GapChange struct {
	Op          string `json:"op"` // acknowledge or close
	ID          uint64 `json:"id,omitempty"`
	Tenant      string `json:"tenant,omitempty"` // of Group
	Group       string `json:"group,omitempty"`
	Destination string `json:"destination,omitempty"`
	// From and To apply only to close. They are the period for which the storage was found to be complete.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

// Concerns reports whether the gap may affect the group and destination that s selects. A gap without a group affects
// all groups, and a gap without a destination affects all destinations.
func (g *Gap) Concerns(s GapChange) bool {
	isOfGroup := s.Group == "" || g.Group == "" || g.Tenant == s.Tenant && g.Group == s.Group
	return isOfGroup && (s.Destination == "" || g.Destination == "" || g.Destination == s.Destination)
}

// GapEffect has the gaps that a command has changed, as they are now.
type GapEffect struct {
	Gaps []Gap `json:"gaps"`
}
