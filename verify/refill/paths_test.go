package refill_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify"
)

// The requests of a spare path count as those of a standby, but they come from the same server.
func TestSingleServerWithPathsIsAWholeGroup(t *testing.T) {
	w := newPlainWorld(t).start()
	now := time.Now()
	status := api.GroupStatus{
		Epoch: 1, Standby: api.StandbyRequests{Requests: 100}, Samples: api.GroupSamples{Received: 216}, // of a refill
		Sources: []api.SourceStatus{{Name: "1", LastRequestAt: now, StandbyRequests: 100}},
	}
	w.options.Servers = w.options.Servers[1:]
	w.options.Configured = []string{w.options.Servers[0].URL, "lab-a", "lab-b"}
	w.options.Known = known{shop: verify.DescribeGroup(&status, now), lab: sending("0", "1")}
	unread := expect.Value(verify.Open(t.Context(), w.options)).Unread()
	expect.Equal(t, "what was not read", unread.Summary(), "")
}

func TestCountersShowAForgottenReplica(t *testing.T) {
	for name, status := range map[string]api.GroupStatus{
		"the standby is forgotten":        {Sources: []api.SourceStatus{{}}},
		"the current source is forgotten": {Sources: []api.SourceStatus{{StandbyRequests: 100}}, ForgottenSamples: 600},
	} {
		status.Standby.Requests = 100
		expect.Equal(t, name, verify.DescribeGroup(&status, time.Now()).HasForgottenReplica, true)
	}
}
