package api_test

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// All keys of the status document are lower-case, since programs read it.
func TestDocumentKeysAreLowerCase(t *testing.T) {
	text, err := json.Marshal(api.Document{
		Problems: []api.Problem{{}}, Cluster: api.ClusterStatus{Nodes: []api.MemberStatus{{}}},
		Destinations: []api.DestinationStatus{{}},
		Groups:       []api.GroupStatus{{Sources: []api.SourceStatus{{}}, Switchovers: []api.Switchover{{}}}},
	})
	if wrong := regexp.MustCompile(`"[^"]*[A-Z][^"]*":`).FindAll(text, -1); err != nil || wrong != nil {
		t.Errorf("%v: wrong keys %s", err, wrong)
	}
}

func TestSummaryOfProblems(t *testing.T) {
	for want, effects := range map[string][]string{
		"No problems. Writes are accepted, gaps are not recorded yet.": nil,
		"1 problem. Writes are accepted, gaps are not recorded yet.":   {""},
		"2 problems. Writes are accepted, data is at risk.":            {"", api.DataAtRisk},
		"1 problem. Writes are rejected, " + api.SourcesKeep + ".":     {api.WritesRejected},
		"3 problems. Writes are rejected, data is lost.": {
			api.DataAtRisk, api.WritesRejected, api.DataLost,
		},
	} {
		var d api.Document
		for _, effect := range effects {
			d.Problems = append(d.Problems, api.Problem{Effect: effect})
		}
		if got := d.Summary(); got != want {
			t.Errorf("effects %q: %q, want %q", effects, got, want)
		}
	}
	for _, kind := range []string{"requests_rejected", "samples_dropped", "samples_too_old"} {
		d := api.Document{Problems: []api.Problem{{Kind: kind}}}
		expect.Equal(t, kind, d.Summary(), "1 problem. Writes are accepted, but some samples are lost.")
	}
}

func TestSummaryWithoutALeaderClaimsNothing(t *testing.T) {
	stale := api.Document{Stale: true}
	expect.Equal(t, "summary", stale.Summary(), "No leader is responding: it is not known whether writes are accepted.")
	expect.Equal(t, "state of a destination", stale.StateText(api.DestinationStatus{State: "up"}), "unknown")
}
