package commit_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/test/expect"
)

// propose cuts and proposes a request in the first epoch.
func propose(t *testing.T, l *fixture.Leader, rq *decode.Request) (proposed commit.Batches, isDuplicate bool) {
	expect.NoError(t, rq.Decode())
	defer rq.Release()
	origin := commit.Origin{Source: rq.Source, Protocol: rq.Protocol, Epoch: 1}
	proposed, isDuplicate, err := l.Commit.ProposeRequest(t.Context(), rq, origin, expect.Value(commit.Cut(rq, true)))
	expect.NoError(t, err)
	return proposed, isDuplicate
}

func TestLargeRequestIsCutAndRecognizedWhenItComesAgain(t *testing.T) {
	l := fixture.NewLeader(t)
	l.SwitchOver(fixture.Group, "a")
	var series []prompb.TimeSeries
	for i := range 60 {
		series = append(series, fixture.Series(fmt.Sprint("m", i), 1000, "text", fixture.Noise(10<<10)))
	}
	proposed, _ := propose(t, l, l.Request("a", series...))
	if accepted := expect.Value(proposed.Wait(t.Context())); accepted < 3 || accepted != len(l.Batches()) {
		t.Errorf("%d batches are accepted, and the log has %d; want at least 3 for 600 KiB", accepted, len(l.Batches()))
	}
	proposed, isDuplicate := propose(t, l, l.Request("a", series...))
	expect.Equal(t, "the copy is a duplicate, and is not proposed", isDuplicate && len(proposed) == 0, true)
}

func TestBatchOfAnEpochThatIsOverFails(t *testing.T) {
	l := fixture.NewLeader(t)
	l.SwitchOver(fixture.Group, "a")
	l.SwitchOver(fixture.Group, "b")
	proposed, _ := propose(t, l, l.Request("a", fixture.Series("m", 1000)))
	_, err := proposed.Wait(t.Context())
	expect.Error(t, err, commit.ErrCurrentChanged, "")
}

func TestCommandReturnsWhyTheStateRefusedIt(t *testing.T) {
	err := commit.Command(t.Context(), fixture.NewLeader(t).Commit, &fsm.SwitchoverEnd{Group: fixture.Group, Epoch: 7})
	expect.Error(t, err, fsm.ErrEpoch, "")
}

func TestRetryAfterAFailedCommitIsCountedOnce(t *testing.T) {
	l := fixture.NewLeader(t)
	l.SwitchOver(fixture.Group, "a")
	rq := l.Request("a", fixture.Series("m", 1000))
	counts := commit.Unwritten{Source: rq.Source, Deduplicated: 3}
	lost := errors.New("lost")
	l.Fail = func([]byte) error { return lost }
	expect.Error(t, l.Counters.AddBeforeResponse(t.Context(), rq, counts), lost, "")
	l.Fail = nil
	expect.NoError(t, l.Counters.AddBeforeResponse(t.Context(), rq, counts))
	g, _ := l.Group(fixture.Group)
	expect.Equal(t, "deduplicated samples", g.Samples.Deduplicated, 3)
}
