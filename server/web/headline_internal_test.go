package web

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHeadlineIsTheWorstProblem(t *testing.T) {
	certificate := api.Problem{Kind: "certificate_expires", Severity: api.Warning, Text: "A certificate expires", Action: "Replace it."}
	down := api.Problem{
		Kind: "destination_down", Severity: api.Warning, Action: "Check the storage.",
		Text: `lts is unreachable or failing: Post "http://vm:8428/api/v1/write": dial tcp 10.0.0.1:8428: connection refused`,
	}
	full := api.Problem{Severity: api.Critical, Effect: api.WritesRejected, Text: "The log of n1 is full: writes are rejected"}
	headline := regexp.MustCompile(`<h1[^>]*>(.*)</h1>`)
	for want, document := range map[string]api.Document{
		"No problems. Writes are accepted, gaps are not recorded yet.": {},
		"lts is unreachable or failing":                                {Problems: []api.Problem{certificate, down}},
		full.Text:                                                      {Problems: []api.Problem{full, down}},
		"No leader is responding: it is not known whether writes are accepted.": {Problems: []api.Problem{down}, Stale: true},
	} {
		page := renderPage(t, document, false)
		expect.Equal(t, "headline", headline.FindStringSubmatch(page)[1], want)
		expect.Equal(t, "the page has the summary", strings.Contains(page, document.Summary()), true)
	}
	page := renderPage(t, api.Document{Problems: []api.Problem{certificate, down}}, false)
	for _, later := range []string{certificate.Action, `class="card flow"`} {
		expect.Equal(t, "its advice comes before "+later, strings.Index(page, down.Action) < strings.Index(page, later), true)
	}
}

func TestPageNotesADestinationThatFiltersAllSamples(t *testing.T) {
	filtered := api.DestinationStatus{Name: "lts", State: "up", AllFilteredSince: time.Now().Add(-time.Hour)}
	page := renderPage(t, api.Document{Destinations: []api.DestinationStatus{filtered}}, false)
	expect.Equal(t, "note", strings.Contains(page, "its write_relabel_configs drop all of them"), true)
}
