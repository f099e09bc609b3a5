package main

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// newReplayingAdmin returns a node whose replay is half done at the first status, and has the result at the next one.
func newReplayingAdmin(t *testing.T, result api.ReplayStatus) *fakeAdmin {
	a := newFakeAdmin(t)
	oldest := time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)
	a.answers["POST "+api.ReplayPath] = api.ReplayEffect{
		ID: 9, Samples: 2000, Bytes: 3 << 20, OldestAt: oldest, NewestAt: oldest.Add(time.Hour),
	}
	a.onRequest = func(n int) {
		replay := &api.ReplayStatus{ID: 9, Running: true, Samples: 2000, Remaining: 1000, Error: "503"}
		if n > 2 {
			replay = &result
		}
		a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{
			{Name: "lts", Replay: replay, Held: &api.HeldSamples{Samples: 5}},
		}}
	}
	return a
}

func TestReplayAsksFirst(t *testing.T) {
	a := newReplayingAdmin(t, api.ReplayStatus{})
	a.check(t, "destination replay lts --since 1d", 1,
		"2,000 samples (3MiB, from 2030-01-02 03:00:00 to 2030-01-02 04:00:00 UTC)", "add --yes")
	expect.Equal(t, "requests", strings.Join(a.asked, "\n"),
		`POST /v1/destination/replay {"op":"plan","name":"lts","since_seconds":86400}`)
	a.check(t, "destination replay lts --give-up", 1, "gives up 5 samples", "add --yes")
}

func TestReplayShowsProgressAndResult(t *testing.T) {
	for _, test := range []struct {
		reason string
		status int
	}{{"relabel", 0}, {"too_old", 1}} {
		a := newReplayingAdmin(t, api.ReplayStatus{ID: 9, Samples: 2000, Delivered: 1990, Dropped: map[string]uint64{test.reason: 10}})
		status, out, errOut := a.do("destination", "replay", "lts", "--yes")
		expect.Equal(t, test.reason+": exit status", status, test.status)
		if !strings.Contains(errOut, "50 %, 1,000 of 2,000 samples; waiting: 503") || !strings.Contains(out, "1,990 of 2,000") {
			t.Errorf("%s: it prints %q and %q", test.reason, out, errOut)
		}
	}
}

func TestReplayRefusesBadFlags(t *testing.T) {
	a := newFakeAdmin(t)
	for _, flags := range []string{"--since soon", "--since 0s", "--since 6", "--cancel --give-up", "--cancel --since 1h"} {
		a.check(t, "destination replay lts "+flags, exitUsage, "--")
	}
	expect.Equal(t, "requests", len(a.asked), 0)
}
