package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/sitelink"
)

// siteLagMax is how old a site's newest sample may be, beyond the usual pause between its requests.
const siteLagMax = 5 * time.Minute

// IsLagging reports whether the group is a site that is sending, but only old samples, as after an outage of its link.
func (g *GroupStatus) IsLagging(now time.Time) bool {
	if !g.Site || g.Silent || g.NewestSampleAt.IsZero() {
		return false
	}
	for i := range g.Sources {
		if s := &g.Sources[i]; s.Name == g.Current && !s.IsSilent(now) {
			return now.Sub(g.NewestSampleAt).Seconds() > siteLagMax.Seconds()+s.IntervalSeconds
		}
	}
	return false
}

// DelayText returns "silent" or "lagging" if the group's newest sample is old for one of these reasons, or else "".
func (g *GroupStatus) DelayText(now time.Time) string {
	switch {
	case g.Silent:
		return "silent"
	case g.IsLagging(now):
		return "lagging"
	}
	return ""
}

// CompareSites sorts silent sites first and lagging sites next, each starting with the site whose newest sample is the
// oldest. All other groups compare as equal.
func CompareSites(a, b *GroupStatus, now time.Time) int {
	const silent, lagging, other = 0, 1, 2
	rank := func(g *GroupStatus) int {
		switch {
		case g.Site && g.Silent:
			return silent
		case g.IsLagging(now):
			return lagging
		}
		return other
	}
	if rank(a) == other && rank(b) == other {
		return 0
	}
	return cmp.Or(rank(a)-rank(b), a.NewestSampleAt.Compare(b.NewestSampleAt))
}

// SiteReport is what a site last said about itself. Its problems are not those of this cluster: they change the
// summary, but are not in Document.Problems, on which checks and alerts depend.
type SiteReport = sitelink.Heard

// SiteSeverity returns the severity of the worst problem that the group's site has reported, or "".
func (g *GroupStatus) SiteSeverity() (severity string) {
	if g.Report == nil || len(g.Report.Problems) == 0 {
		return ""
	}
	if slices.ContainsFunc(g.Report.Problems, func(p sitelink.Problem) bool { return p.Severity == Critical }) {
		return Critical
	}
	return Warning
}

func (d *Document) countGroups(counts func(*GroupStatus) bool) (count int) {
	for i := range d.Groups {
		if counts(&d.Groups[i]) {
			count++
		}
	}
	return count
}

// TroubledSitesText returns a clause such as "2 sites report problems", or "" if none does.
func (d *Document) TroubledSitesText() string {
	count := d.countGroups(func(g *GroupStatus) bool { return g.SiteSeverity() != "" })
	if count == 0 {
		return ""
	}
	return humanize.Count(count, "site") + humanize.VerbForm(count, " reports", " report") + " problems"
}

const (
	// reportsOverdue is longer than the longest pause between a site's reports, which is ten minutes.
	reportsOverdue = 12 * time.Minute
	// reportAgeMax is how long a report stays while its site writes without reporting, as after a rollback.
	reportAgeMax = 30 * time.Minute
)

// SetReport sets the group's report, unless it is outdated or no longer about the current source.
func (g *GroupStatus) SetReport(r *SiteReport) {
	if r != nil && g.Site && r.Source == g.Current && g.LastWrite().Sub(r.At) < reportAgeMax {
		g.Report = r
	}
}

// LastWrite returns when the current source last wrote or, if that is not known, the time of the newest sample.
func (g *GroupStatus) LastWrite() time.Time {
	for i := range g.Sources {
		if s := &g.Sources[i]; s.Name == g.Current && !s.LastRequestAt.IsZero() {
			return s.LastRequestAt
		}
	}
	return g.NewestSampleAt
}

// OnlyReports reports whether a site has stopped writing but keeps reporting, which shows that its link is up.
func (g *GroupStatus) OnlyReports(now time.Time) bool {
	r := g.Report
	return r != nil && r.At.Sub(g.LastWrite()) >= sitelink.IdleAfter && now.Sub(r.At) < reportsOverdue
}

// HasNoSamples reports whether a site has stopped writing because it has nothing to deliver.
func (g *GroupStatus) HasNoSamples(now time.Time) bool {
	return g.OnlyReports(now) && g.Report.BacklogBytes == 0
}

// HasNothingDue is like HasNoSamples, but also allows for samples that wait for batch_send_deadline.
func (g *GroupStatus) HasNothingDue(now time.Time) bool {
	return g.OnlyReports(now) && g.Report.BacklogSeconds == 0
}

func (g *GroupStatus) isCutOff(now time.Time) bool { return g.Silent && !g.OnlyReports(now) }

// SiteTimeToFull returns the seconds until the disk of a site that has reported is full, or +Inf. It assumes that a site
// that is cut off keeps collecting samples.
func (g *GroupStatus) SiteTimeToFull(now time.Time) float64 {
	const day = 24 * 60 * 60
	r := g.Report
	seconds := r.TimeToFullSeconds
	if g.isCutOff(now) {
		seconds = cmp.Or(r.OutageCoveredSeconds, seconds)
	} else if seconds != nil && r.BacklogSeconds < 60 && (*seconds >= day || len(r.Problems) == 0) {
		seconds = nil // a healthy log also grows, until its oldest segment is deleted
	}
	if seconds == nil {
		return math.Inf(1)
	}
	return max(0, float64(*seconds)-now.Sub(r.At).Seconds())
}

// SiteRow is a site's report in words, for the tables of the status and of the page.
type SiteRow struct {
	*GroupStatus
	State                                   string // sending, lagging, overdue, no samples or silent
	Reported, Version, Nodes, Backlog, Disk string
	TooOld                                  string // when its samples become too old; empty unless that precedes a full disk
	IsAging                                 bool   // its samples are waiting, so that TooOld draws near
	Problems                                []SiteProblem
}

// SiteProblem is one kind of a site's problems, in words.
type SiteProblem struct {
	Kind, Severity, Text string
	IsKnown              bool // false for a kind of a newer release
}

// SiteRows returns a row for each site, the most troubled first, or none if no site has reported.
func (d *Document) SiteRows(now time.Time) (rows []SiteRow) {
	if !slices.ContainsFunc(d.Groups, func(g GroupStatus) bool { return g.Report != nil }) {
		return nil
	}
	for i := range d.Groups {
		if g := &d.Groups[i]; g.Site {
			rows = append(rows, newSiteRow(g, now))
		}
	}
	slices.SortStableFunc(rows, func(a, b SiteRow) int { return CompareUrgency(a.GroupStatus, b.GroupStatus, now) })
	return rows
}

func newSiteRow(g *GroupStatus, now time.Time) SiteRow {
	row := SiteRow{GroupStatus: g, State: cmp.Or(g.DelayText(now), "sending"), Reported: "never"}
	if g.HasNoSamples(now) {
		row.State = "no samples"
	} else if g.IsOverdue(now) {
		row.State = "overdue"
	}
	r := g.Report
	if r == nil {
		return row
	}
	row.Reported = humanize.Duration(max(now.Sub(r.At), time.Second)) + " ago"
	row.Version = r.Version
	row.Nodes = fmt.Sprintf("%d of %d", r.NodesUp, r.Nodes)
	row.Disk = siteDiskText(g, now)
	row.TooOld = siteTooOldText(g, now)
	row.IsAging = row.TooOld != "" && g.isSiteWaiting(now) && g.siteRank(now) != siteHealthy
	row.Backlog = "none"
	if r.BacklogSeconds >= 10 {
		row.Backlog = humanize.Seconds(float64(r.BacklogSeconds)) + ", " + humanize.Size(r.BacklogBytes)
	}
	for _, p := range r.Problems {
		phrase := traitsByKind[p.Kind].Phrase
		words := cmp.Or(phrase, p.Kind)
		if p.NeedsZstd {
			words = "set `compression: zstd`, because " + words
		}
		if p.Subject != "" {
			words += ": " + p.Subject
		}
		if p.More > 0 {
			words += fmt.Sprintf(" and %d more", p.More)
		}
		row.Problems = append(row.Problems, SiteProblem{p.Kind, p.Severity, words, phrase != ""})
	}
	return row
}

// siteDiskText says when a site's disk will be full, or else how long an outage it covers.
func siteDiskText(g *GroupStatus, now time.Time) string {
	length := func(seconds float64) string {
		if seconds > 365*24*60*60 {
			return "over 1y"
		}
		return humanize.Seconds(seconds)
	}
	assumption := ""
	if g.isCutOff(now) {
		assumption = " if running"
	}
	switch left, covered := g.SiteTimeToFull(now), g.Report.OutageCoveredSeconds; {
	case left < 1:
		return "full" + assumption
	case !math.IsInf(left, 1):
		return "full in " + length(left) + assumption
	case covered != nil:
		return "covers " + length(float64(*covered))
	}
	return ""
}
