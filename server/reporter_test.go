package server_test

import (
	"github.com/highlander-io/highlander/api"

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
		document := n.status()
		if len(document.Destinations) != fsm.DestinationsMax || len(document.Problems) != 1 {
			return false
		}
		p := document.Problems[0]
		return p.Kind == "destination_unconfigured" && p.Severity == api.Critical &&
			strings.Contains(p.Text, fmt.Sprint(fsm.DestinationsMax)) && strings.Contains(p.Text, "cannot be registered")
	})
}

// Metadata without a source name belongs to no group, so the status shows none for it.
func TestNoGroupForMetadata(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	n.eventually("taken", func() bool {
		return n.writeRequest("", &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "up"}}}) == http.StatusNoContent
	})
	if groups := n.status().Groups; len(groups) > 0 {
		t.Errorf("%+v, want no group", groups)
	}
}
