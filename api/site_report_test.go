package api_test

import (
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/test/expect"
)

var reportsNow = time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)

// reportingSite returns a site that last wrote and last reported so long ago. Its disk covers three days.
func reportingSite(name string, wrote, reported time.Duration, problems ...sitelink.Problem) api.GroupStatus {
	g := api.GroupStatus{Name: name, Current: "site", Site: true, Silent: wrote > 3*time.Minute}
	g.Sources = []api.SourceStatus{{Name: "site", LastRequestAt: reportsNow.Add(-wrote)}}
	report := sitelink.Report{Nodes: 1, NodesUp: 1, Problems: problems, OutageCoveredSeconds: new(uint64(72 * 3600))}
	g.SetReport(&api.SiteReport{Report: report, Source: "site", At: reportsNow.Add(-reported)})
	return g
}

func TestProblemsOfSitesChangeTheSummaryAndComeFirst(t *testing.T) {
	d := api.Document{Groups: []api.GroupStatus{
		reportingSite("a", 0, 0), reportingSite("b", 0, 0, sitelink.Problem{Kind: "node_down", Severity: api.Warning}),
		reportingSite("c", time.Hour, time.Hour), reportingSite("d", 0, 0, sitelink.Problem{Kind: "disk_short", Severity: api.Critical}),
	}}
	d.Gaps = &api.GapSummary{}
	expect.Equal(t, "summary", d.Summary(), "2 sites report problems. Writes are accepted, but 1 group is silent.")
	order := ""
	for _, row := range d.SiteRows(reportsNow) {
		order += row.Name
	}
	expect.Equal(t, "order", order, "dcba")
}

func TestDiskOfASiteIsEstimatedOnlyIfItIsCutOff(t *testing.T) {
	const day = 24 * time.Hour
	for want, g := range map[string]api.GroupStatus{
		"covers 3d":              reportingSite("has a link, but no samples", 2*day, time.Minute),
		"full in 24h if running": reportingSite("is cut off", 2*day, 2*day),
		"full in 3d if running":  reportingSite("reported between two deliveries", 5*time.Minute, 3*time.Minute),
		"full in 2d if running":  reportingSite("lost its samples, then its link", 2*day, 20*time.Hour),
		"full if running":        reportingSite("is cut off for long", 4*day, 4*day),
	} {
		d := api.Document{Groups: []api.GroupStatus{g}}
		expect.Equal(t, g.Name, d.SiteRows(reportsNow)[0].Disk, want)
	}
}

func TestReportEndsIfTheSiteWritesWithoutReporting(t *testing.T) {
	expect.Equal(t, "is dropped", reportingSite("rolled back", 0, time.Hour).Report == nil, true)
}

func TestProblemsOfASiteAreShownAsPhrases(t *testing.T) {
	d := api.Document{Groups: []api.GroupStatus{reportingSite("a", 0, 0,
		sitelink.Problem{Kind: "node_down", Subject: "n2", More: 1}, sitelink.Problem{Kind: "from_the_future"})}}
	list := d.SiteRows(reportsNow)[0].Problems
	expect.Equal(t, "known", list[0], api.SiteProblem{Kind: "node_down", Text: "node is down: n2 and 1 more", IsKnown: true})
	expect.Equal(t, "unknown", list[1], api.SiteProblem{Kind: "from_the_future", Text: "from_the_future"})
}

func TestStateOfASite(t *testing.T) {
	for want, g := range map[string]api.GroupStatus{
		"sending":    reportingSite("writes", 0, 0),
		"overdue":    reportingSite("has just stopped", 2*time.Minute, 2*time.Minute),
		"no samples": reportingSite("only reports", time.Hour, time.Minute),
		"silent":     reportingSite("is cut off", time.Hour, time.Hour),
	} {
		d := api.Document{Groups: []api.GroupStatus{g}}
		expect.Equal(t, g.Name, d.SiteRows(reportsNow)[0].State, want)
	}
}

func TestSitesAreSortedByUrgency(t *testing.T) {
	warning := func(kind string) sitelink.Problem { return sitelink.Problem{Kind: kind, Severity: api.Warning} }
	filling := func(name string, hours uint64) api.GroupStatus {
		g := reportingSite(name, 0, 0, warning("destination_behind"))
		g.Report.TimeToFullSeconds, g.Report.BacklogSeconds = new(hours*3600), 600
		return g
	}
	want := []api.GroupStatus{
		reportingSite("critical", 0, 0, sitelink.Problem{Kind: "disk_short", Severity: api.Critical}),
		filling("full in 6h", 6), filling("full in 20h", 20),
		reportingSite("silent for a day", 24*time.Hour, 24*time.Hour), reportingSite("silent", time.Hour, time.Hour),
		reportingSite("overdue", 2*time.Minute, 2*time.Minute),
		filling("full in 40h", 40),
		reportingSite("node down", 0, 0, warning("node_down")), reportingSite("mild", 0, 0, warning("certificate_expires")),
		reportingSite("healthy", 0, 0),
	}
	d := api.Document{Groups: slices.Clone(want)}
	slices.Reverse(d.Groups)
	rows := d.SiteRows(reportsNow)
	for i := range want {
		expect.Equal(t, "site", rows[i].Name, want[i].Name)
	}
	expect.Equal(t, "hidden", api.HiddenSitesText(rows[7:], reportsNow), "3 more sites, 2 with a problem")
}
