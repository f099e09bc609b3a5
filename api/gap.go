package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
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

// silenceShownAfter is the minimum time that a silence must be in the state before it is shown. The leader records a
// silence after 20 s, but a restart of Prometheus can take that long.
const silenceShownAfter = 40 * time.Second

// ShownGaps returns the gaps of the state that are worth showing. It omits the ongoing silence of a group until that
// has been recorded for silenceShownAfter and for several scrape intervals, so that a restart of Prometheus is not
// reported. since is when the recording of gaps began.
func ShownGaps(state *fsm.FSM, now time.Time) (gaps []fsm.GapRecord, since int64) {
	all, since := state.Gaps()
	for i := range all {
		g := &all[i]
		isSilence := g.ID == 0 && g.To == 0
		wait := max(silenceShownAfter, time.Duration(fsm.GapThreshold(g.Interval))*time.Millisecond)
		age := now.Sub(time.UnixMilli(g.Found)).Abs() // the leader's clock may have been ahead
		if !isSilence || age >= wait {
			gaps = append(gaps, *g)
		}
	}
	return gaps, since
}

// gapProblemFor is how long a gap is a problem, unless it is acknowledged or closed.
const gapProblemFor = 24 * time.Hour

// SourcesKeep says what becomes of the samples that highlander does not accept.
const SourcesKeep = "the sources keep their samples for about two hours, unless they are restarted or their remote_write is changed"

// Lasts reports whether the gap is ongoing, because its group is still silent.
func (g *Gap) Lasts() bool { return g.To.IsZero() }

// IsNews reports whether the gap is open, and was found within the last day.
func (g *Gap) IsNews(now time.Time) bool {
	return g.State == GapOpen && now.Sub(g.FoundAt) < gapProblemFor
}

// IsProblem reports whether the status lists the gap as a problem: it is open, has ended, and was found within the last
// day. Two causes are exempt. Silent sources are a problem only while they are silent, and an operator who skips a
// backlog already knows about the gap.
func (g *Gap) IsProblem(now time.Time) bool {
	return g.IsNews(now) && !g.Lasts() && g.Cause != fsm.CauseSilent && g.Cause != "skipped"
}

// IsDismissed reports whether an operator has accepted the loss of the gap's samples, by acknowledging the gap or by
// skipping the backlog that had them.
func (g *Gap) IsDismissed() bool { return g.State == GapAcknowledged || g.Cause == "skipped" }

// GroupText returns the name of the gap's group, with its tenant; it is empty if there is none.
func (g *Gap) GroupText() string { return strings.TrimPrefix(g.Tenant+"/"+g.Group, "/") }

// RefillCommand returns the command that closes the gap. It is empty if the gap is closed, or still ongoing.
func (g *Gap) RefillCommand() string {
	if g.ID == 0 || g.State == GapClosed {
		return ""
	}
	if g.Site { // the site has its own gap IDs
		return fmt.Sprintf("highlander refill --since %s --until %s",
			g.From.Add(-time.Minute).UTC().Format(time.RFC3339), g.To.Add(30*time.Second).UTC().Format(time.RFC3339))
	}
	return fmt.Sprint("highlander refill --gap ", g.ID)
}

// SiteAdvice says how to restore the gap of a remote site.
func (g *Gap) SiteAdvice() string {
	return fmt.Sprintf("To restore the gap of site %s from its Prometheus servers, run at that site: `%s`. "+
		"If the gap stays open here: `highlander gap acknowledge %d`", humanize.Name(g.GroupText()), g.RefillCommand(), g.ID)
}

// MissingText formats the total length of the gap's parts that are still missing, as at least one second. An ongoing
// gap counts until now.
func (g *Gap) MissingText(now time.Time) string {
	switch {
	case g.State == GapClosed:
		return "nothing"
	case g.From.IsZero():
		return "an unknown time"
	case g.Lasts():
		return humanize.Duration(max(now.Sub(g.From), time.Second))
	}
	var sum time.Duration
	for _, p := range g.Missing {
		sum += p.To.Sub(p.From)
	}
	return humanize.Duration(max(sum, time.Second))
}

// PeriodText describes From and To: from 2026-03-01 12:00:05 to 12:03:10 UTC.
func (g *Gap) PeriodText() string {
	from, to := g.From.Format(time.DateTime), g.To.Format(time.DateTime)
	switch {
	case g.Lasts():
		return fmt.Sprintf("since %s UTC", from)
	case g.From.IsZero():
		return fmt.Sprintf("before %s UTC", to)
	case g.From.Format(time.DateOnly) == g.To.Format(time.DateOnly):
		to = g.To.Format(time.TimeOnly)
	}
	return fmt.Sprintf("from %s to %s UTC", from, to)
}

var causeTexts = map[string]string{
	fsm.CauseAway:       "highlander was unavailable",
	fsm.CauseRejected:   "writes were rejected",
	fsm.CauseSilent:     "the sources sent nothing",
	fsm.CauseRepair:     "lost in a repair",
	fsm.CauseMoved:      "moved here, but not delivered to the former account",
	fsm.CauseSeveral:    "several causes",
	fsm.DroppedTooOld:   "refused as too old",
	fsm.DroppedAgeLimit: "dropped by sample_age_limit",
	"out_of_order":      "refused as out of order",
	"full":              "dropped to make room",
	"skipped":           "skipped by an operator",

	fsm.CauseUnconfirmed: "acknowledged, but perhaps too old to be stored",
}

// CauseText explains the gap's cause in words. A cause without a text of its own is a reason for which samples were
// dropped at a destination.
func (g *Gap) CauseText() string {
	if known := causeTexts[g.Cause]; known != "" {
		return known
	}
	return "dropped as " + g.Cause
}

// GapSummary summarizes the recent gaps.
type GapSummary struct {
	At time.Time `json:"at"`
	// NoneSince is the end of the newest gap that is not closed, or else the beginning of the recording.
	NoneSince time.Time `json:"none_since"`
	// Recent counts the open gaps that were found within the last day, excluding ongoing ones.
	Recent int `json:"recent"`
	// SilentGroups counts the groups with an ongoing gap.
	SilentGroups int `json:"silent_groups"`
	// Provisional counts the missing periods that sources may still send while they catch up.
	Provisional int `json:"provisional"`
}

// SummarizeGaps counts the gaps for the status. since is when the recording of gaps began; if it is 0,
// the result is nil. An ongoing gap counts as a silent group, and any other gap without an ID as provisional.
// Of the rest, Recent counts the open ones found within the last day, and NoneSince is where their newest missing part
// ends. If nothing is missing, NoneSince is since.
func SummarizeGaps(records []fsm.GapRecord, since int64, now time.Time) *GapSummary {
	if since == 0 {
		return nil
	}
	s := &GapSummary{At: now.UTC(), NoneSince: timeOf(since)}
	for i := range records {
		switch g := NewGap(&records[i]); {
		case g.Lasts():
			s.SilentGroups++
		case g.ID == 0:
			s.Provisional++
		case g.State != GapClosed:
			s.NoneSince = slices.MaxFunc([]time.Time{s.NoneSince, g.Missing[len(g.Missing)-1].To}, time.Time.Compare)
			if g.IsNews(now) {
				s.Recent++
			}
		}
	}
	return s
}

// clause returns the last clause of Document.Summary, with the most urgent fact about gaps. If nothing is urgent, it
// says since when the data has no gaps: a time for today, a weekday and time for the last six days, or else a date.
func (s *GapSummary) clause() string {
	switch {
	case s.Recent > 0:
		return fmt.Sprintf("but the last 24 hours left %s in the data", humanize.Count(s.Recent, "gap"))
	case s.SilentGroups > 0:
		return fmt.Sprintf("but %s silent", humanize.CountIs(s.SilentGroups, "group"))
	case s.Provisional > 0:
		return "a possible gap is being checked"
	}
	layout := "Jan 2"
	if s.NoneSince.Format(time.DateOnly) == s.At.Format(time.DateOnly) {
		layout = "15:04 UTC"
	} else if s.At.Sub(s.NoneSince) < 6*24*time.Hour {
		layout = "Monday 15:04 UTC"
	}
	return "no gaps since " + s.NoneSince.Format(layout)
}
