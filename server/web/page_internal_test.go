package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/test/expect"
)

// renderPage returns the status page for a document.
func renderPage(t *testing.T, document api.Document, all bool) string {
	var out strings.Builder
	expect.NoError(t, page.Execute(&out, newPageData(document, problems.Past{}, time.Now(), "", all)))
	return out.String()
}

// The status page hides long parts until the reader opens them: problems after the first ones, and groups without a problem.
func TestPageFolds(t *testing.T) {
	var document api.Document
	document.Cluster.Nodes = []api.MemberStatus{{ID: "n1"}}
	for i := range 50 {
		name := fmt.Sprintf("g%02d", i)
		document.Groups = append(document.Groups, api.GroupStatus{
			Name: name, Current: "a", Sources: []api.SourceStatus{{Name: "a", State: "current"}},
		})
		if i >= 30 {
			document.Problems = append(document.Problems, api.Problem{
				Kind: "source_behind", Severity: api.Warning, Subject: name + "/a", Text: name + " is behind",
			})
		}
	}
	for _, test := range []struct {
		all  bool
		rows int
		text string
	}{{false, 30, "Show 20 more groups"}, {true, 50, "10 more problems"}} {
		text := renderPage(t, document, test.all)
		if strings.Count(text, `class="line"`) != test.rows || strings.Count(text, "is behind</b>") != 20 ||
			!strings.Contains(text, test.text) || strings.Index(text, `</span>g30</td>`) > strings.Index(text, `>g00</td>`) {
			t.Errorf("all: %t, want %d groups and %q:\n%s", test.all, test.rows, test.text, text)
		}
	}
}

// A node that has known no leader since its start knows no destinations. The status page does not claim that none is configured.
func TestPageWithoutState(t *testing.T) {
	if text := renderPage(t, api.Document{Stale: true}, false); strings.Contains(text, "No destination") {
		t.Error(text)
	}
}

func TestOnlyCommandsAreCode(t *testing.T) {
	got := codeHTML("Start a`b or \"`highlander x`\": `highlander source unpin 'a`<b'`, then `highlander status`")
	expect.Equal(t, "HTML", string(got), "Start a`b or &#34;`highlander x`&#34;: "+
		"<code>highlander source unpin &#39;a`&lt;b&#39;</code>, then <code>highlander status</code>")
}

func TestGroupsShowHowBadItIs(t *testing.T) {
	group := func(name string, silence time.Duration) api.GroupStatus {
		source := api.SourceStatus{Name: "a", State: "current", LastRequestAt: time.Now().Add(-silence)}
		return api.GroupStatus{Name: name, Current: "a", Sources: []api.SourceStatus{source}}
	}
	page := renderPage(t, api.Document{
		Groups: []api.GroupStatus{group("fine", 0), group("late", 0), group("pinned", time.Hour)},
		Problems: []api.Problem{
			{Kind: api.KindWithoutStandby, Severity: api.Critical, Subject: "pinned"},
			{Kind: "source_behind", Severity: api.Warning, Subject: "pinned/b"},
			{Kind: "source_behind", Severity: api.Warning, Subject: "late/a"},
		},
	}, false)
	rows := strings.Split(page, `<tr class="group">`)[1:]
	for i, want := range []string{`"critical">! </span>pinned<`, `"warning">! </span>late<`, `"name">fine<`} {
		if !strings.Contains(rows[i], want) || strings.Contains(rows[i], "current, but silent") != (i == 0) {
			t.Errorf("row %d, want %s:\n%s", i, want, rows[i])
		}
	}
}

// "no gap" is said only of a gap that was measured.
func TestSwitchoverEventsAreTrue(t *testing.T) {
	at := time.Unix(1000, 0)
	g := api.GroupStatus{
		NewestSampleAt: at.Add(time.Hour), Sources: []api.SourceStatus{{IntervalSeconds: 15}},
		Switchovers: []api.Switchover{
			{From: "a", To: "b", Reason: "pin", BoundaryAt: at},
			{From: "b", To: "a", Reason: "silence", BoundaryAt: at, Backfilled: 5, LargestGapSeconds: 15},
			{From: "a", To: "b", Reason: "pin", BoundaryAt: at.Add(time.Minute)},
			{From: "b", To: "a", Reason: "pin", BoundaryAt: at.Add(2 * time.Minute), LargestGapSeconds: 45},
			{From: "a", To: "b", Reason: "pin", BoundaryAt: at.Add(time.Hour)},
		},
	}
	for k, want := range []string{
		"a → b: pin, no new samples from b", "b → a: silence, no gap", "a → b: pin, gap unknown",
		"b → a: pin, samples at most 45s apart", "a → b: pin, no new samples from b",
	} {
		expect.Equal(t, "event", switchoverText(&g, k), want)
	}
	g.MissedScrapes, g.LastMissedAt = 20, g.Switchovers[1].At.Add(time.Second)
	expect.Equal(t, "event with missed scrapes", switchoverText(&g, 1), "b → a: silence, samples at most 15s apart")
	g.Switchovers[1].GapID, g.Switchovers[1].MissingSeconds = 3, 50
	expect.Equal(t, "event with a listed gap", switchoverText(&g, 1), "b → a: silence, 50s missing (gap 3)")
}

func TestPageShowsRatesWithTheLargestGroupFirst(t *testing.T) {
	link := api.DestinationStatus{Name: "lts", State: "up", BytesPerSecond: 240 << 10, DeliveredPerSecond: 1250}
	link.RequestsCut, link.Backlog.Bytes = 2, 3<<20
	document := api.Document{
		Groups:       []api.GroupStatus{{Name: "a-small", AcceptedPerSecond: 0.25}, {Name: "z-large", AcceptedPerSecond: 1200}},
		Destinations: []api.DestinationStatus{link},
	}
	page := renderPage(t, document, false)
	for _, want := range []string{">0.25 <", ">1,200 <", "1,250 samples/s", "240KiB/s, 2 requests interrupted", `"scale">3MiB<`, "10m ago"} {
		expect.Equal(t, want, strings.Contains(page, want), true)
	}
	expect.Equal(t, "the large group comes first", strings.Index(page, "z-large") < strings.Index(page, "a-small"), true)

	document.Destinations[0].State = "retrying"
	page = renderPage(t, document, false)
	expect.Equal(t, "a dead link has a speed", strings.Contains(page, "KiB/s") || strings.Contains(page, "1,250"), false)
	expect.Equal(t, "a dead link", document.Destinations[0].LinkText(), "2 requests interrupted in 5 min")
}

func TestManySilentGroupsDoNotHideTheLargeOne(t *testing.T) {
	document := api.Document{Problems: []api.Problem{{Kind: api.KindWithoutStandby, Severity: api.Warning, Subject: "silent groups"}}}
	for i := range 200 {
		document.Groups = append(document.Groups, api.GroupStatus{Name: fmt.Sprint("site", i), Sources: []api.SourceStatus{{Name: "a"}}})
	}
	document.Groups = append(document.Groups, api.GroupStatus{
		Name: "large", AcceptedPerSecond: 9, Sources: []api.SourceStatus{{Name: "a", LastRequestAt: time.Now()}},
	})
	rows := strings.Split(renderPage(t, document, false), `<tr class="group">`)[1:]
	expect.Equal(t, "the large group is first", strings.Contains(rows[0], `"name">large<`), true)
	expect.Equal(t, "a silent group is marked", strings.Contains(rows[1], `"warning">! </span>site0<`), true)
}

func TestPageShowsWitnesses(t *testing.T) {
	for want, witness := range map[string]api.MemberStatus{
		">witness<":       {ID: "n3", UUID: "3", Witness: true, Voter: true, Reachable: true},
		">witness, down<": {ID: "n3", UUID: "3", Witness: true, Voter: true},
	} {
		document := api.Document{Cluster: api.ClusterStatus{Leader: "n1", Nodes: []api.MemberStatus{witness}}}
		expect.Equal(t, want+" in the diagram and the table", strings.Count(renderPage(t, document, false), want), 2)
	}
}

func TestPageFindsAnySiteAndShowsItsWordsAsText(t *testing.T) {
	var document api.Document
	for i := range 1000 {
		document.Groups = append(document.Groups, api.GroupStatus{Name: fmt.Sprintf("shop%03d", i), Site: true, Report: &api.SiteReport{}})
	}
	document.Groups[900].Report.Problems = []sitelink.Problem{{Kind: "node_down", Severity: api.Warning, Subject: "<b>n2"}}
	document.Groups[900].Report.TooOldIn.AgeLimit = new(uint64(600))
	sites := func(search string) string {
		var out strings.Builder
		expect.NoError(t, page.ExecuteTemplate(&out, "sites", newPageData(document, problems.Past{}, time.Now(), search, false)))
		return out.String()
	}
	first, _, _ := strings.Cut(sites(""), "shop000")
	for _, want := range []string{`type="search"`, "shop900", `<a href="runbook#node-down">node is down: &lt;b&gt;n2</a>`} {
		expect.Equal(t, "above the healthy sites: "+want, strings.Contains(first, want), true)
	}
	expect.Equal(t, "its age limit", strings.Contains(first, "samples too old after 10m"), true)
	expect.Equal(t, "folded", strings.Contains(sites(""), "Show 990 more sites"), true)
	expect.Equal(t, "rows for one name", strings.Count(sites("SHOP777"), `class="name"`), 1)
}

func TestPageSaysHowManyHiddenRowsHaveAProblem(t *testing.T) {
	var document api.Document
	for i := range 50 {
		site := api.GroupStatus{Name: fmt.Sprint("shop", i), Site: true, Silent: i >= 15, Report: &api.SiteReport{}}
		site.Sources = []api.SourceStatus{{LastRequestAt: time.Now()}}
		document.Groups = append(document.Groups, site)
	}
	text := renderPage(t, document, false)
	for _, want := range []string{"Show 40 more sites, 25 with a problem<", "Show 20 more groups, 5 with a problem<"} {
		expect.Equal(t, want, strings.Contains(text, want), true)
	}
}

func TestSiteThatTheHeadlineCallsSilentComesFirst(t *testing.T) {
	document := api.Document{Gaps: &api.GapSummary{SilentGroups: 1}}
	for i := range 40 {
		document.Groups = append(document.Groups, api.GroupStatus{
			Name: fmt.Sprint("shop", i), Site: true, Report: &api.SiteReport{}, AcceptedPerSecond: 1,
			Sources: []api.SourceStatus{{LastRequestAt: time.Now(), IntervalSeconds: 120}},
		})
	}
	late := &document.Groups[39]
	late.OngoingGap, late.AcceptedPerSecond = true, 0
	for pause, want := range map[time.Duration]string{
		90 * time.Second:  "good shop0 shop0", // a new leader takes a usual pause for a gap
		170 * time.Second: "warning shop39 shop39",
	} {
		late.Sources[0].LastRequestAt = time.Now().Add(-pause)
		data := newPageData(document, problems.Past{}, time.Now(), "", false)
		expect.Equal(t, "level, first site and first group", data.Level()+" "+data.Sites[0].Name+" "+data.Rows[0].Name, want)
	}
}

func TestSearchFindsANameAsThePageShowsIt(t *testing.T) {
	document := api.Document{Groups: []api.GroupStatus{{Tenant: "retail", Name: "east"}, {Tenant: "retail", Name: "west"}}}
	for search, want := range map[string]int{"east ": 1, " East": 1, "retail / east": 1, "retail/east": 1, "retail / ": 2, "north": 0} {
		data := newPageData(document, problems.Past{}, time.Now(), search, false)
		expect.Equal(t, "rows for "+search, len(data.Rows), want)
		expect.Equal(t, "the search can be cleared", data.Searches, true)
	}
}
