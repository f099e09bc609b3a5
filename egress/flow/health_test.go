package flow_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHealthDatesAFailureAndItsCause(t *testing.T) {
	now := time.Unix(0, 0)
	h := flow.NewHealth(slog.New(slog.DiscardHandler), func() time.Time { return now }, flow.NewEvidence())
	for i, step := range []struct {
		state, why          string
		since, failingSince int64 // steps
	}{
		{flow.Retrying, "no response", 0, 0},
		{flow.Retrying, "HTTP 502: upstream sent HTTP 404", 0, 0},
		{flow.Retrying, "HTTP 429: slow down", 0, 0},
		{flow.Blocked, "HTTP 404 Not Found", 3, 0},
		{flow.Blocked, "HTTP 401: request 17", 4, 0},
		{flow.Blocked, "HTTP 401: request 18", 4, 0},
		{flow.Up, "", 6, time.Time{}.Unix()},
		{flow.Retrying, "no response", 7, 7},
	} {
		now = time.Unix(int64(i), 0)
		h.Set(step.state, step.why)
		expect.Equal(t, "since, after "+step.why, h.Report().Since.Unix(), step.since)
		expect.Equal(t, "failing since, after "+step.why, h.Report().FailingSince.Unix(), step.failingSince)
	}
}
