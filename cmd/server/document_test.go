package server_test

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/highlander-io/highlander/cmd/server"
	"github.com/highlander-io/highlander/test/expect"
)

// All keys of the status document are lower-case, since programs read it.
func TestDocumentKeysAreLowerCase(t *testing.T) {
	text, err := json.Marshal(server.Document{
		Problems: []server.Problem{{}}, Cluster: server.ClusterStatus{Nodes: []server.MemberStatus{{}}},
		Destinations: []server.DestinationStatus{{}},
		Groups:       []server.GroupStatus{{Sources: []server.SourceStatus{{}}, Switchovers: []server.Switchover{{}}}},
	})
	if wrong := regexp.MustCompile(`"[^"]*[A-Z][^"]*":`).FindAll(text, -1); err != nil || wrong != nil {
		t.Errorf("%v: wrong keys %s", err, wrong)
	}
}

func TestSummaryOfProblems(t *testing.T) {
	for want, effects := range map[string][]string{
		"No problem. Writes are taken, nothing is lost.":                                      nil,
		"1 problem. Writes are taken, nothing is lost.":                                       {""},
		"2 problems. Writes are taken, data is at risk.":                                      {"", server.DataAtRisk},
		"1 problem. Writes are rejected, the sources keep their samples for about two hours.": {server.WritesRejected},
		"3 problems. Writes are rejected, data is lost.": {
			server.DataAtRisk, server.WritesRejected, server.DataLost,
		},
	} {
		var d server.Document
		for _, effect := range effects {
			d.Problems = append(d.Problems, server.Problem{Effect: effect})
		}
		if got := d.Summary(); got != want {
			t.Errorf("effects %q: %q, want %q", effects, got, want)
		}
	}
	for _, kind := range []string{"requests_rejected", "samples_dropped", "samples_too_old"} {
		d := server.Document{Problems: []server.Problem{{Kind: kind}}}
		expect.Equal(t, kind, d.Summary(), "1 problem. Writes are taken, but some samples are lost.")
	}
}
