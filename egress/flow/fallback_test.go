package flow_test

import (
	"testing"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRequestsShrinkWhenTheCompactEncodingEnds(t *testing.T) {
	l := newDestination(t, 4).lane(backlog.CommonLane("central"))
	before := l.pace.Limit().Stored
	ticket := expect.Value(l.queue.Enter(t.Context(), l.request("", 1)))
	defer l.queue.Leave(ticket)
	l.queue.RecordAnswer(ticket, client.Answer{Outcome: client.Retry, IsWithheld: true, EndsCompact: true})
	expect.Equal(t, "requests are smaller", l.pace.Limit().Stored < before, true)
}
