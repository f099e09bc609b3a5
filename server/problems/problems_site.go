package problems

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	// sitePauseMax is the longest time for which a site is assumed to collect samples before it sends them.
	sitePauseMax = 15 * time.Minute
	// siteSilenceMin allows for a batch_send_deadline of two minutes. After a catch-up or an election, the leader does
	// not know yet that the site usually pauses for that long.
	siteSilenceMin = 3 * time.Minute

	subjectSilentSites  = "silent sites"
	subjectLaggingSites = "lagging sites"
)

// MarkSilentGroups sets Silent for each of l.Groups. It must be called before FindAsLeader. isRegular reports
// whether a group's scrape interval is known, without which it gets no gaps.
func (l *Observation) MarkSilentGroups(isRegular func(fsm.GroupID) bool) {
	lasting := l.lastingGaps()
	for i := range l.Groups {
		g := &l.Groups[i]
		g.Silent = isSilent(g, lasting[g.ID()], l.Now)
		if g.Site && !g.Silent && !isRegular(g.ID()) {
			g.Silent = l.isNewSiteSilent(g)
		}
	}
}

// isNewSiteSilent reports whether a site has stopped before its scrape interval became known, for example after its
// first request. A site that only sends irregularly keeps reporting that it has no backlog. One that cannot report,
// such as an older release, counts only if it has never written again after its first minutes.
func (l *Observation) isNewSiteSilent(g *api.GroupStatus) bool {
	if l.Rejection != nil || len(g.SendingSources(l.Now)) > 0 || g.HasNothingDue(l.Now) {
		return false
	}
	mayBeIrregular := g.Report == nil && g.LastWrite().Sub(g.Since) >= siteSilenceMin
	return !mayBeIrregular && l.Now.Sub(g.LastWrite()) >= siteSilenceMin
}

// isSilent reports whether a group has stopped sending. gap is its ongoing gap, or nil. Such a gap is replicated, and
// exists only if the group's samples came at regular intervals, so a one-off sender is never silent.
func isSilent(g *api.GroupStatus, gap *api.Gap, now time.Time) bool {
	if gap == nil {
		return false
	}
	// A new leader records a gap in the first pause of a sender that sends every two minutes. The times of the requests
	// show that this pause is normal.
	isSending := len(g.SendingSources(now)) > 0
	if !g.Site {
		return !isSending && gap.IsNews(now)
	}
	// Requests without samples, such as metadata, do not end a long silence.
	if now.Sub(gap.FoundAt) > sitePauseMax {
		return true
	}
	return !isSending && now.Sub(lastHeard(g, gap)) >= siteSilenceMin
}

// lastHeard returns the time of a group's last request or, if this leader has seen none, when its gap was found.
func lastHeard(g *api.GroupStatus, gap *api.Gap) (last time.Time) {
	for i := range g.Sources {
		if at := g.Sources[i].LastRequestAt; at.After(last) {
			last = at
		}
	}
	if last.IsZero() {
		return gap.FoundAt
	}
	return last
}

// lastingGaps returns the ongoing gap of each group that has one.
func (l *Observation) lastingGaps() map[fsm.GroupID]*api.Gap {
	lasting := map[fsm.GroupID]*api.Gap{}
	for i := range l.Gaps.Gaps {
		if g := &l.Gaps.Gaps[i]; g.Lasts() {
			lasting[fsm.GroupID{Tenant: g.Tenant, Name: g.Group}] = g
		}
	}
	return lasting
}

// findSiteSilent reports each silent site, or one problem for all of them if there are many.
func findSiteSilent(l *Observation, report func(api.Problem)) {
	report = l.withUnreachableNodesAdvice(report)
	var sites []*api.GroupStatus
	for i := range l.Groups {
		if g := &l.Groups[i]; g.Site && g.Silent {
			sites = append(sites, g)
		}
	}
	if len(sites) > separateGroupsMax {
		report(l.describeSilentSites(sites))
		return
	}
	for _, g := range sites {
		name := SubjectOf(g.ID(), "")
		detail := "If only its link is down, the site keeps its samples until its disk is full."
		action := "Check the site's link, and run `highlander status` at the site."
		if g.OnlyReports(l.Now) {
			detail = "Its highlander still reports, so its link is up."
			action = "Look up its problems in the table of sites, or run `highlander status` at the site."
		}
		report(api.Problem{
			Subject: name, Since: l.silentSince(g),
			Text:   fmt.Sprintf("Site %s has stopped sending", humanize.Name(name)),
			Detail: detail,
			Action: action + " If the site is permanently gone: " + forgetCommands(g),
		})
	}
}

// describeSilentSites returns one problem for many sites. It names those that have been silent the longest.
func (l *Observation) describeSilentSites(sites []*api.GroupStatus) api.Problem {
	names := l.sortAndAbbreviate(sites)
	return api.Problem{
		Subject: subjectSilentSites, Since: l.silentSince(sites[0]),
		Text:   humanize.Count(len(sites), "site") + " have stopped sending",
		Detail: names,
		Action: "Look for a common cause, such as the network, a load balancer or a certificate, and run `highlander status` " +
			"at one of the sites. For each site that is permanently gone: `highlander source forget GROUP SOURCE`",
	}
}

// silentSince returns the time of a site's newest sample, unless the site's clock has put that in the future.
func (l *Observation) silentSince(g *api.GroupStatus) time.Time {
	if g.NewestSampleAt.After(l.Now) {
		return l.Now
	}
	return g.NewestSampleAt
}

// sortAndAbbreviate sorts more than separateGroupsMax sites by the age of their newest samples, and names the first few.
func (l *Observation) sortAndAbbreviate(sites []*api.GroupStatus) string {
	slices.SortStableFunc(sites, func(a, b *api.GroupStatus) int { return api.CompareSites(a, b, l.Now) })
	var names []string
	for _, g := range sites[:separateGroupsMax] {
		names = append(names, SubjectOf(g.ID(), ""))
	}
	return humanize.Names(append(names, humanize.Number(len(sites)-len(names))+" more")) + "."
}

// reportLaggingSites reports the sites that send only old samples. After an outage of the central cluster, that is all
// of them, so many are combined into one problem.
func (l *Observation) reportLaggingSites(report func(api.Problem)) {
	const action = "Wait: a site sends its backlog after an outage. If the delay does not shrink, run `highlander status` " +
		"at the site, which shows the speed of its link, and check its clock."
	var sites []*api.GroupStatus
	for i := range l.Groups {
		if g := &l.Groups[i]; g.IsLagging(l.Now) && l.Lags[SubjectOf(g.ID(), g.Current)].isConfirmed {
			sites = append(sites, g)
		}
	}
	if len(sites) > separateGroupsMax {
		report(api.Problem{
			Subject: subjectLaggingSites, Text: humanize.Count(len(sites), "site") + " are behind",
			Detail: l.sortAndAbbreviate(sites), Action: action,
		})
		return
	}
	for _, g := range sites {
		report(api.Problem{
			Subject: SubjectOf(g.ID(), g.Current), Action: action,
			Text: fmt.Sprintf("Site %s is behind: its newest samples are %s old",
				humanize.Name(SubjectOf(g.ID(), "")), humanize.Duration(l.sourcesNow().Sub(g.NewestSampleAt))),
		})
	}
}
