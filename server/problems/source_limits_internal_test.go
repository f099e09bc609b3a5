package problems

import (
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

func TestEachLimitOnSourcesIsAProblem(t *testing.T) {
	for want, limits := range map[string]ingest.SourceLimits{
		"group prod has reached the limit of 100":    {Groups: map[fsm.GroupID]int{{Name: "prod"}: 100}},
		`tenant "eu" has reached the limit of 20000`: {Tenants: map[string]int{"eu": 20000}},
		"the cluster has reached the limit of 40000": {Total: 40000},
	} {
		l := healthy()
		l.SourceLimits = limits
		found := problemsOfKind(l, "sources_limited")
		if len(found) != 1 {
			t.Fatalf("%s: got %v", want, found)
		}
		expect.Equal(t, "text", found[0].Text, "Writes of new sources are rejected: "+want+" sources")
		expect.Equal(t, "severity", found[0].Severity, api.Critical)
	}
}
