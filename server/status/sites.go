package status

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/server/problems"
)

// A site is a group whose current source is another highlander. Only the leader sees that, in the User-Agent of the
// site's requests, and a silent site sends none. So the leader records the fact in the replicated state. Releases up to
// 1.13.0 kept it only in each node's file.

const (
	siteSender   = "highlander"
	siteInterval = 2 * time.Second
	// reportsInterval limits how often the file is written for reports whose problems have not changed.
	reportsInterval = 20 * time.Second
)

// isSite decides by the current source's last request if one is known, and otherwise by known. No request is known if
// none has arrived since all nodes were restarted.
func (g observedGroup) isSite(known map[fsm.GroupID]bool) bool {
	for i := range g.Sources {
		if s := &g.Sources[i]; s.Name == g.Current && s.Sender != "" {
			return s.Sender == siteSender
		}
	}
	return known[fsm.GroupID{Tenant: g.Tenant, Name: g.Name}]
}

// knownSites returns the records of the state, and the sites in this node's file that have no record.
func (r *Reporter) knownSites() map[fsm.GroupID]bool {
	known := r.deps.State.Sites()
	for id := range r.saved.Load() {
		if _, isRecorded := known[id]; !isRecorded {
			known[id] = true
		}
	}
	return known
}

// updateSites returns the sites, given the known ones and the leader's view. A group that the view omits stays a site
// while it exists, because the view may be incomplete or not have arrived yet.
func updateSites(known map[fsm.GroupID]bool, view map[fsm.GroupID]observedGroup, exists func(fsm.GroupID) bool) map[fsm.GroupID]bool {
	sites := maps.Clone(known)
	for id, v := range view {
		sites[id] = v.isSite(known)
	}
	maps.DeleteFunc(sites, func(id fsm.GroupID, isSite bool) bool { return !isSite || !exists(id) })
	return sites
}

// recordSites commits each difference between sites and the state. It stops at the first failure.
func (r *Reporter) recordSites(ctx context.Context, sites map[fsm.GroupID]bool) error {
	recorded := r.deps.State.Sites()
	either := maps.Clone(recorded)
	maps.Copy(either, sites)
	for id := range either {
		if sites[id] == recorded[id] {
			continue
		}
		op := &fsm.SiteOp{Group: id, IsSite: sites[id], Time: r.deps.Now().UnixMilli()}
		if err := r.deps.CommitSite(ctx, op); err != nil {
			return err
		}
	}
	return nil
}

func (r *Reporter) readSites() {
	list, err := datadir.ReadSites(r.deps.Config().Storage.Path)
	if err != nil {
		r.deps.Logger.Warn("cannot read which groups are sites; this node learns that again from the leader or the sites", "err", err)
	}
	reports := map[fsm.GroupID]*api.SiteReport{}
	for _, site := range list {
		reports[site.GroupID] = site.Report
	}
	r.saved.Store(reports)
}

// markOngoingGaps sets OngoingGap for the groups that the summary of the gaps counts as silent.
func (r *Reporter) markOngoingGaps(groups []api.GroupStatus) {
	records, _ := api.ShownGaps(r.deps.State, r.deps.Now())
	ongoing := map[fsm.GroupID]bool{}
	for i := range records {
		if gap := api.NewGap(&records[i]); gap.Lasts() {
			ongoing[fsm.GroupID{Tenant: gap.Tenant, Name: gap.Group}] = true
		}
	}
	for i := range groups {
		groups[i].OngoingGap = ongoing[groups[i].ID()]
	}
}

// isRegular reports whether the scrape interval of a group is known.
func (r *Reporter) isRegular(id fsm.GroupID) bool {
	watch, _ := r.deps.State.GapWatch(id)
	return watch.Interval > 0
}

// rememberSites keeps the state's records of sites, and the file with their reports, up to date until ctx is done.
func (r *Reporter) rememberSites(ctx context.Context) {
	exists := func(id fsm.GroupID) bool {
		_, isKnown := r.deps.State.GapWatch(id) // unlike State.Group, it does not copy the group
		return isKnown
	}
	var failed error
	var savedAt time.Time
	for range periodic.Ticks(ctx, siteInterval) {
		if r.deps.Node.Ready() != nil { // the state may not have all groups yet
			continue
		}
		view, saved := r.view.Load().groups, r.saved.Load()
		sites, reports := updateSites(r.knownSites(), view, exists), map[fsm.GroupID]*api.SiteReport{}
		if r.deps.Node.IsLeader() {
			_ = r.recordSites(ctx, sites) // the next tick tries again
		}
		for id := range sites {
			reports[id] = cmp.Or(view[id].Report, saved[id])
		}
		isRecent := time.Since(savedAt) < r.paced(reportsInterval)()
		isSaved := func(a, b *api.SiteReport) bool {
			return a == b || a != nil && b != nil && (a.At.Equal(b.At) || isRecent && slices.Equal(a.Problems, b.Problems))
		}
		if failed == nil && maps.EqualFunc(reports, saved, isSaved) {
			continue
		}
		r.saved.Store(reports)
		savedAt = time.Now()
		list := []datadir.Site{}
		for _, id := range slices.SortedFunc(maps.Keys(sites), fsm.GroupID.Compare) {
			list = append(list, datadir.Site{GroupID: id, Report: reports[id]})
		}
		err := datadir.WriteSites(r.deps.Config().Storage.Path, list)
		if err != nil && failed == nil {
			r.deps.Logger.Warn("cannot save which groups are sites; this node keeps trying", "err", err)
		}
		failed = err
	}
}

// sendSilences sends for each group whether it is silent. It sends nothing until the node has a leader's view, so that
// an alert can tell "unknown" from "not silent".
func (m scrape) sendSilences(groups map[fsm.GroupID]observedGroup) {
	if groups == nil {
		return
	}
	if len(groups) == 0 { // the last group was forgotten, which must resolve its alert
		groups = map[fsm.GroupID]observedGroup{{}: {}}
	}
	for id, v := range groups {
		m.withLabel("tenant", id.Tenant).withLabel("group", id.Name).
			gauge("group_silent", "Whether a group that sent samples regularly has stopped. Absent without a leader.", oneIf(v.Silent))
	}
}

// DescribeSite returns what this cluster tells a destination that is a highlander, and the tenants of its groups.
func (r *Reporter) DescribeSite(destination string) (sitelink.Report, []string) {
	whole := func(seconds *float64) *uint64 {
		if seconds == nil {
			return nil
		}
		return new(uint64(math.Max(0, *seconds)))
	}
	view := r.view.Load()
	report := sitelink.Report{
		Version:              r.deps.Version,
		TimeToFullSeconds:    whole(api.FiniteOrNil(r.deps.Storage.State().TimeToNearestLimit())),
		OutageCoveredSeconds: whole(r.flow.Load().cover),
	}
	for _, to := range view.destinations {
		if to.URL == view.destinations[destination].URL { // their reports replace each other at the centre
			report.BacklogSeconds = max(report.BacklogSeconds, uint64(to.LagSeconds()))
			report.BacklogBytes = max(report.BacklogBytes, to.Backlog.Bytes)
			report.TooOldIn = report.TooOldIn.Min(to.TooOldIn)
		}
	}
	for _, n := range r.deps.Node.Nodes() {
		report.Nodes++
		if n.Reachable {
			report.NodesUp++
		}
	}
	report.Problems = problemsByKind(r.problems.Shown(), view.destinations)
	var tenants []string
	for _, g := range view.observed { // sorted by tenant
		tenants = append(tenants, g.Tenant)
	}
	return report, slices.Compact(tenants)
}

// problemsByKind returns one entry for each kind of problem. Its subject is that of the first such problem, or of the
// first one whose remedy is zstd.
func problemsByKind(problems []api.Problem, destinations map[string]api.DestinationStatus) (kinds []sitelink.Problem) {
	for _, p := range problems {
		i := slices.IndexFunc(kinds, func(o sitelink.Problem) bool { return o.Kind == p.Kind })
		if i >= 0 {
			kinds[i].More++
		} else {
			i = len(kinds)
			kinds = append(kinds, sitelink.Problem{Kind: p.Kind, Severity: p.Severity, Subject: p.Subject})
		}
		if p.Kind == api.KindDestinationBehind && destinations[p.Subject].NeedsZstd && !kinds[i].NeedsZstd {
			kinds[i].Subject, kinds[i].NeedsZstd = p.Subject, true
		}
	}
	return kinds
}

// sendSiteReports sends what each site last reported. Only the kinds of this release become label values, so that a
// site cannot create more and more series.
func (m scrape) sendSiteReports(groups []observedGroup, now time.Time) {
	kinds := problems.Kinds()
	for _, g := range groups {
		r := g.Report
		if r == nil {
			continue
		}
		status := api.GroupStatus{
			Current: g.Current, Sources: g.Sources, NewestSampleAt: g.NewestSampleAt, Silent: g.Silent, Report: r,
		}
		site := m.withLabel("tenant", g.Tenant).withLabel("group", g.Name)
		site.gauge("site_report_timestamp_seconds", "When a site last reported its state.", unixSeconds(r.At))
		site.gauge("site_nodes", "Nodes of a site, as last reported.", float64(r.Nodes))
		site.gauge("site_nodes_up", "Nodes of a site that respond, as last reported.", float64(r.NodesUp))
		site.gauge("site_backlog_seconds", "Age of a site's backlog beyond batch_send_deadline, as last reported.",
			float64(r.BacklogSeconds))
		site.gauge("site_backlog_bytes", "Size of a site's backlog, as last reported.", float64(r.BacklogBytes))
		site.gauge("site_time_to_full_seconds", "Seconds until a site's disk is full; +Inf if it is not filling. "+
			"A site that is cut off is assumed to keep running.", status.SiteTimeToFull(now))
		site.sendTooOld("site_time_to_too_old_seconds", "Seconds for which a site's oldest samples can still wait, "+
			"by the limit that is configured there. A site that is cut off is assumed to keep running.", status.SiteTooOldIn(now))
		if covered := r.OutageCoveredSeconds; covered != nil {
			site.gauge("site_outage_covered_seconds", "How long a site can buffer without its link, as last reported.",
				float64(*covered))
		}
		counts := map[[2]string]float64{}
		for _, p := range r.Problems {
			if !slices.Contains(kinds, p.Kind) {
				p.Kind = "other"
			}
			counts[[2]string{p.Kind, p.Severity}] += 1 + float64(p.More)
		}
		for class, count := range counts {
			site.withLabel("kind", class[0]).withLabel("severity", class[1]).
				gauge("site_problem", "A site's problems, as last reported. Kinds of a newer release count as other.", count)
		}
	}
}
