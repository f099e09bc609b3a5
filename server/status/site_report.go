package status

import (
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/server/problems"
)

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
		}
	}
	for _, n := range r.deps.Node.Nodes() {
		report.Nodes++
		if n.Reachable {
			report.NodesUp++
		}
	}
	for _, p := range r.problems.Shown() {
		if i := slices.IndexFunc(report.Problems, func(o sitelink.Problem) bool { return o.Kind == p.Kind }); i >= 0 {
			report.Problems[i].More++
		} else {
			report.Problems = append(report.Problems, sitelink.Problem{Kind: p.Kind, Severity: p.Severity, Subject: p.Subject})
		}
	}
	var tenants []string
	for _, g := range view.observed { // sorted by tenant
		tenants = append(tenants, g.Tenant)
	}
	return report, slices.Compact(tenants)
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
