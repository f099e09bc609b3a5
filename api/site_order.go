package api

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/internal/humanize"
)

// The ranks of sites, the most urgent first.
const (
	siteCritical = iota
	siteAtRisk
	siteSilent
	siteOverdue
	siteImpaired
	siteHealthy
)

const (
	// siteAtRiskWithin is the time left below which a site is more urgent than one that is only cut off.
	siteAtRiskWithin = 24 * time.Hour
	// siteJitter is by how much a pause between a site's deliveries may exceed the usual one.
	siteJitter = 30 * time.Second
)

// IsOverdue reports whether the group is a site whose next delivery is late, but that does not count as silent yet.
func (g *GroupStatus) IsOverdue(now time.Time) bool {
	// A gap alone is not enough, because a new leader records one in a site's first usual pause.
	isOnTime := func(s SourceStatus) bool {
		return !s.IsSilent(now) && (!g.OngoingGap || now.Sub(s.LastRequestAt).Seconds() < s.IntervalSeconds+siteJitter.Seconds())
	}
	return g.Site && !g.Silent && !g.HasNoSamples(now) && !slices.ContainsFunc(g.Sources, isOnTime)
}

// secondsLeft returns the time until a site's disk is full, or its waiting samples are too old.
func (g *GroupStatus) secondsLeft(now time.Time) float64 {
	if g.Report == nil {
		return math.Inf(1)
	}
	left, tooOld := g.SiteTimeToFull(now), g.SiteTooOldIn(now)
	for _, seconds := range []*uint64{tooOld.Window, tooOld.AgeLimit} {
		if seconds != nil && g.isSiteWaiting(now) {
			left = min(left, float64(*seconds))
		}
	}
	return left
}

func (g *GroupStatus) siteRank(now time.Time) int {
	switch severity := g.SiteSeverity(); {
	case !g.Site:
		return siteHealthy
	case severity == Critical:
		return siteCritical
	case g.secondsLeft(now) < siteAtRiskWithin.Seconds():
		return siteAtRisk
	case g.Silent:
		return siteSilent
	case g.IsOverdue(now):
		return siteOverdue
	case severity == Warning, g.IsLagging(now), g.HasNoSamples(now):
		return siteImpaired
	}
	return siteHealthy
}

// reportedUrgency returns the highest Urgency among the problems that a site has reported.
func (g *GroupStatus) reportedUrgency() (urgency int) {
	if g.Report != nil {
		for _, p := range g.Report.Problems {
			urgency = max(urgency, traitsByKind[p.Kind].Urgency)
		}
	}
	return urgency
}

// CompareUrgency sorts the most urgent site first. Within a rank, that is the site with the least time left. Healthy
// sites and all other groups come last, and compare as equal.
func CompareUrgency(a, b *GroupStatus, now time.Time) int {
	rankA, rankB := a.siteRank(now), b.siteRank(now)
	if rankA != rankB || rankA == siteHealthy {
		return rankA - rankB
	}
	return cmp.Or(cmp.Compare(a.secondsLeft(now), b.secondsLeft(now)), CompareSites(a, b, now),
		b.reportedUrgency()-a.reportedUrgency())
}

// HiddenSitesText describes the sites that a table leaves out, for example "90 more sites, 3 with a problem".
func HiddenSitesText(hidden []SiteRow, now time.Time) string {
	troubled := slices.DeleteFunc(slices.Clone(hidden), func(r SiteRow) bool { return r.siteRank(now) == siteHealthy })
	return HiddenRowsText("site", len(hidden), len(troubled))
}

// HiddenRowsText says how many rows a table leaves out, and how many of them have a problem.
func HiddenRowsText(noun string, hidden, troubled int) string {
	text := humanize.Count(hidden, "more "+noun)
	if troubled > 0 {
		text += ", " + humanize.Number(troubled) + " with a problem"
	}
	return text
}
