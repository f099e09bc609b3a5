package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/test/expect"
)

func healthyDocument(groups int) api.Document {
	document := api.Document{Destinations: []api.DestinationStatus{{Name: "lts", State: "up", DeliveredPerSecond: 20}}}
	document.Cluster = api.ClusterStatus{Leader: "n1", Nodes: []api.MemberStatus{
		{ID: "n1", Voter: true, Reachable: true}, {ID: "n2", Voter: true, Reachable: true},
	}}
	for i := range groups {
		document.Groups = append(document.Groups, api.GroupStatus{
			Name: fmt.Sprint("g", i), Current: "a", AcceptedPerSecond: 10,
			Sources: []api.SourceStatus{{Name: "a", State: "current", LastRequestAt: time.Now()}, {Name: "b", State: "standby"}},
		})
	}
	return document
}

// marked returns the parts of the flow that are not green.
func (f flow) marked() string {
	parts := append(append(f.Groups, f.In), f.Nodes...)
	for _, exit := range f.Out {
		parts = append(parts, exit.Arrow, exit.To)
	}
	var texts []string
	for _, part := range parts {
		if part.Level != levelGood {
			texts = append(texts, strings.TrimSpace(part.Name+" "+part.Note)+": "+part.Level)
		}
	}
	return strings.Join(texts, "; ")
}

func TestFlowMarksTheBrokenPart(t *testing.T) {
	for _, tt := range []struct {
		name, level, marked string
		change              func(d *api.Document)
	}{
		{"all is well", levelGood, "", func(*api.Document) {}},
		{"one of many groups", api.Warning, "g999 has a problem: warning", func(d *api.Document) {
			d.Problems = []api.Problem{{Kind: "sources_differ", Severity: api.Warning, Subject: "g999"}}
		}},
		{"a node", api.Warning, "n2 down: critical", func(d *api.Document) {
			d.Cluster.Nodes[1].Reachable = false
			d.Problems = []api.Problem{{Kind: "node_down", Severity: api.Warning, Subject: "n2"}}
		}},
		{"the storage and the disk", api.Critical, "rejected: critical; n1 full: critical; stopped: critical; lts retrying, 5 waiting: critical", func(d *api.Document) {
			d.Destinations[0].State, d.Destinations[0].Backlog.Samples, d.Cluster.Nodes[0].Full = "retrying", 5, true
			d.Problems = []api.Problem{{Kind: api.KindDiskShort, Severity: api.Critical, Effect: api.WritesRejected, Subject: "n1"}}
		}},
	} {
		document := healthyDocument(1000)
		tt.change(&document)
		data := newPageData(document, problems.Past{}, time.Now(), "a search does not change it", false)
		expect.Equal(t, tt.name+": headline", data.Level(), tt.level)
		expect.Equal(t, tt.name+": boxes for groups", len(data.Flow.Groups), flowPartsMax)
		expect.Equal(t, tt.name, data.Flow.marked(), tt.marked)
	}
}

func TestFlowMarksThePartThatAProblemIsAbout(t *testing.T) {
	const group, destination = "g0 has a problem: warning", "lts up: warning"
	for _, tt := range []struct{ kind, subject, marked string }{
		{"leader_overloaded", "g0", group + "; n1 leader: warning"},
		{"path_silent", "g0/a", group},
		{"paths_differ", "g0/a", group},
		{"series_merged", "g0", group},
		{"window_differs", "lts", destination},
		{"stream_deduplication", "lts", destination},
		{"tenant_overridden", "lts", destination},
		{"regrouping_limited", "lts", destination},
		{"verify_findings", "lts", destination},
		{"verify_overdue", "lts", destination},
	} {
		document := healthyDocument(2)
		// A node that has the name of the subject is not affected.
		document.Cluster.Nodes[1].ID = tt.subject
		document.Problems = []api.Problem{{Kind: tt.kind, Severity: api.Warning, Subject: tt.subject}}
		data := newPageData(document, problems.Past{}, time.Now(), "", false)
		expect.Equal(t, tt.kind, data.Flow.marked(), tt.marked)
	}
}

func TestSendersTextStaysText(t *testing.T) {
	const markup = `"><script>`
	document := healthyDocument(1)
	g := &document.Groups[0]
	g.Name, g.Tenant, g.Sources[1].Name = markup, markup, markup
	g.Sources[1].Lacks = &api.LackedTargets{Targets: 1, Jobs: []string{markup}}
	g.Switchovers = []api.Switchover{{From: markup, To: markup, At: time.Now()}}
	document.Problems = []api.Problem{{Text: markup, Action: "`highlander source unpin --tenant=" + markup + "`"}}
	expect.Equal(t, "scripts", strings.Count(renderPage(t, document, false), "<script>"), 1)
}

func TestLogIndexIsShownOnlyForALaggingNode(t *testing.T) {
	document := healthyDocument(1)
	for ahead, want := range map[uint64]bool{3: false, 5000: true} {
		document.Cluster.Nodes[0].AppliedIndex = ahead
		expect.Equal(t, fmt.Sprint(ahead, " entries"), strings.Contains(renderPage(t, document, false), "log entry"), want)
	}
}

func TestPlotHasOutagesAndValues(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	plot := backlogPlot{
		now: now, span: 10 * time.Minute, points: []problems.Point{{At: now.Add(-time.Minute), Samples: 7, Bytes: 1024}, {At: now}},
		outages: []api.Outage{{From: now.Add(-time.Hour), Seconds: 60}, {From: now.Add(-5 * time.Minute), Seconds: 60}},
	}
	html := string(plot.HTML())
	expect.Equal(t, "outages", strings.Count(html, `"outage"`), 1)
	for _, want := range []string{`"outage" x="300.0" width="60.0"`, "11:59:00: 7 samples, 1KiB", "<span>11:55</span>"} {
		expect.Equal(t, want, strings.Contains(html, want), true)
	}
}

func TestNothingArrivesFromAGroupWhoseSourcesHaveStopped(t *testing.T) {
	document := healthyDocument(2)
	arriving := func() string { return newPageData(document, problems.Past{}, time.Now(), "", false).Flow.In.Note }
	expect.Equal(t, "both groups send", arriving(), "20 samples/s")
	document.Groups[0].Sources[0].LastRequestAt = time.Now().Add(-api.SilentAfter)
	expect.Equal(t, "one has stopped", arriving(), "10 samples/s")
	document.Groups[1].Sources = nil
	expect.Equal(t, "the other has no named source", arriving(), "10 samples/s")
}

func TestStandbyShowsItsRequestsAndNoSaving(t *testing.T) {
	document := healthyDocument(1)
	g := &document.Groups[0]
	g.Sources[0].Received, g.Sources[1].StandbyRequests, g.StandbySamples.Sent = 12000, 340, 100
	html := renderPage(t, document, false)
	for text, want := range map[string]bool{">12,000 samples<": true, ">340 requests as a standby<": true, ">0 samples<": false, "% saved": false} {
		expect.Equal(t, text, strings.Contains(html, text), want)
	}
}
