package system

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// waitDestinationIn returns the status of the only destination, once a node that leads shows it in a state.
func waitDestinationIn(t *testing.T, n *harness.Node, state string) (d api.DestinationStatus) {
	expect.Eventually(t, "a destination that is "+state, func() error {
		var doc api.Document
		_, body, err := n.Get("/api/v1/status")
		if err != nil {
			return err
		}
		expect.NoError(t, json.Unmarshal([]byte(body), &doc))
		if doc.Stale || len(doc.Destinations) == 0 {
			return errors.New("no leader")
		}
		d = doc.Destinations[0]
		return expect.ErrorUnless(d.State == state && !d.Since.IsZero(), "%+v", d)
	})
	return d
}

func TestNewLeaderKeepsWhatTheLastOneKnew(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	r.Source("a").Burst(3)
	const path, noSeries = "/api/v1/write?highlander_group=g&highlander_source=a&extra_label=site=east", "\x00"
	_, _, err := r.Leader().Post(path, harness.ContentV1, []byte(noSeries))
	expect.NoError(t, err)
	r.WaitDrained("lts")
	ignored := waitProblem(r, "sender_option_ignored", true) // so all nodes have copied the leader's view
	upSince := waitDestinationIn(t, r.Leader(), "up").Since

	next := r.Followers()[0]
	r.MakeLeader(next)
	expect.Equal(t, "up since", waitDestinationIn(t, next, "up").Since, upSince)
	said := next.Must("status")
	expect.Equal(t, "a destination with delivered samples was never tried:\n"+said, strings.Contains(said, "not tried yet"), false)
	r.WaitStatus("the problem that the last leader has found", func(s harness.Status) error {
		p := s.Problem("sender_option_ignored")
		return expect.ErrorUnless(p.Since.Equal(ignored.Since) && strings.Contains(p.Detail, "earlier leader"), "%+v", s.Problems)
	})
}

// After the restart the storage does not respond, so the node has no failure of its own for a long time.
func TestOutageGoesOnAcrossARestart(t *testing.T) {
	r := harness.NewRig(t, 1).Start()
	n := r.Nodes[0]
	r.Storage.Down()
	r.Source("a").Burst(3)
	began := waitDestinationIn(t, n, "retrying").Since.Truncate(time.Millisecond)
	expect.Eventually(t, "an outage in the history", func() error {
		said := n.Must("destination", "history", "lts")
		return expect.ErrorUnless(strings.Contains(said, "1 outage"), "%s", said)
	})
	n.Stop()
	r.Storage.Hang()
	r.Storage.Up()
	n.Start().WaitReady()
	expect.Equal(t, "state after the restart", r.Destination("lts").State, "retrying")
	expect.Equal(t, "failing since", waitDestinationIn(t, n, "retrying").Since.Truncate(time.Millisecond), began)
	expect.Equal(t, "problem since", waitProblem(r, "destination_down", true).Since, began.Truncate(time.Second))
	r.Storage.Release()
	waitDestinationIn(t, n, "up")
	r.Finish()
}

// The standby was current ten minutes ago, which is the last that the replicated state knows of its samples.
func TestHealthyPairHasNoProblemAfterAChangeOfLeader(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	earlier := r.Source("b")
	earlier.Ahead = -10 * time.Minute
	earlier.Burst(5)
	current := r.Source("a").Start()
	current.WaitStandby(1)
	r.CommandUntilDone("source", "promote", "g", "a")
	r.WaitCurrent("g", "a")
	r.Source("b").Start().WaitStandby(20)
	waitProblem(r, "source_behind", false) // b really was behind while it was current

	for range 3 {
		leader := r.Followers()[0]
		r.MakeLeader(leader)
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			for _, p := range expect.Value(leader.Status()).Problems {
				about, _, _ := strings.Cut(p.Kind, "_")
				isOfPair := slices.Contains([]string{"source", "sources", "standby", "group", "leader"}, about)
				if isOfPair && p.Kind != "group_gap" { // those ten minutes are really missing
					t.Fatalf("%s: %s", p.Kind, p.Text)
				}
			}
		}
	}
	r.StopSources()
}
