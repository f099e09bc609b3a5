package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
	fsm.CauseSeveral:    "several causes",
	fsm.DroppedTooOld:   "refused as too old",
	fsm.DroppedAgeLimit: "dropped by sample_age_limit",
	"out_of_order":      "refused as out of order",
	"full":              "dropped to make room",
	"skipped":           "skipped by an operator",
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
