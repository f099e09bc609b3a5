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

// Gap is a period that a whole group or a destination lacks. With a Destination, Group says whose samples it lacks, and
// is empty for several groups.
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
	// Refills has an entry for each destination at which verify.refill_gaps concerns the gap. Refill is the first that is given
	// up, or else the first.
	Refill  *GapRefill  `json:"refill,omitempty"`
	Refills []GapRefill `json:"refills,omitempty"`
	// LacksQueryURL says that the node's configuration has no query URL for Destination.
	LacksQueryURL bool `json:"lacks_query_url,omitempty"`
}

// Period is a span of sample time.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// NewPeriod converts a period of the state.
func NewPeriod(p fsm.Period) Period { return Period{timeOf(p.From), timeOf(p.To)} }

// GapList has gaps, in the order in which they were found.
type GapList struct {
	// Since is the time from which gaps are recorded. It is absent below feature level 5.
	Since time.Time `json:"since,omitzero"`
	Gaps  []Gap     `json:"gaps"`
}

// NewGapList describes the gaps of the state. Of the provisional ones it has only the silences: the others usually
// vanish within seconds.
func NewGapList(records []fsm.GapRecord, since int64) GapList {
	list := GapList{Since: timeOf(since), Gaps: []Gap{}}
	for i := range records {
		if r := &records[i]; r.ID != 0 || r.To == 0 {
			list.Gaps = append(list.Gaps, NewGap(r))
		}
	}
	return list
}

// NewGap describes one gap of the state.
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
	// From and To are for close: the period of which the storage was seen to have everything.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

// Concerns says whether a gap may be one of the group and destination of a selection. A gap without a group or
// destination concerns all.
func (g *Gap) Concerns(s GapChange) bool {
	isOfGroup := s.Group == "" || g.Group == "" || g.Tenant == s.Tenant && g.Group == s.Group
	return isOfGroup && (s.Destination == "" || g.Destination == "" || g.Destination == s.Destination)
}

// GapEffect has the gaps that a command has changed, as they are now.
type GapEffect struct {
	Gaps []Gap `json:"gaps"`
}
