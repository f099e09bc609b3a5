package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
)

// If the log refuses to register a destination, a problem says why. The log keeps no samples for this destination.
func TestDestinationThatCannotBeRegistered(t *testing.T) {
	var text strings.Builder
	text.WriteString("remote_write:\n")
	for i := range fsm.DestinationsMax + 1 {
		fmt.Fprintf(&text, "- {name: d%d, url: 'http://127.0.0.1:1/'}\n", i)
	}
	n := start(t, text.String())
	n.eventually("a problem", func() bool {
		document := n.Status(t.Context())
		if len(document.Destinations) != fsm.DestinationsMax || len(document.Problems) != 1 {
			return false
		}
		p := document.Problems[0]
		return p.Kind == "destination_unconfigured" && p.Severity == Critical &&
			strings.Contains(p.Text, fmt.Sprint(fsm.DestinationsMax)) && strings.Contains(p.Text, "cannot be registered")
	})
}

// Metadata without a source name belongs to no group, so the status shows none for it.
func TestNoGroupForMetadata(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	n.eventually("taken", func() bool {
		return n.writeRequest("", &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "up"}}}) == http.StatusNoContent
	})
	if groups := n.Status(t.Context()).Groups; len(groups) > 0 {
		t.Errorf("%+v, want no group", groups)
	}
}

// A new leader has not heard every source yet. For such a source it shows the weight that an operator has set, and not an older one from
// the last leader.
func TestAdminWeightIsNewerThanTheLeadersView(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	weight, id := uint64(8), fsm.GroupID{Name: "prod"}
	n.reporter.view.Store(newView([]GroupStatus{{Name: "prod", Sources: []SourceStatus{{Name: "b", State: "standby"}}}}, nil, nil))
	sources := n.reporter.sourceStatus(fsm.Group{ID: id, Sources: []fsm.Source{{Name: "b", AdminWeight: &weight}}})
	if len(sources) != 1 || sources[0].Weight != weight || sources[0].State != "standby" {
		t.Errorf("%+v, want a standby of weight %d", sources, weight)
	}
}
