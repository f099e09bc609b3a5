package elect_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/test/expect"
)

// hear lets the tracker hear a present sample of a source.
func hear(t *testing.T, l *fixture.Leader, source string) {
	seen := expect.Value(l.Tracker.NoteArrival(tracker.Request{Group: fixture.Group, Source: source}))
	seen.NoteCounts(fixture.Scan(t, fixture.Series("m", time.Now().UnixMilli())).Counts, tracker.Ups{}, 100)
}

func TestFirstSourceStaysUntilItIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := fixture.NewLeader(t)
		hear(t, l, "a")
		expect.Error(t, l.Elector.ChooseFirstSource(t.Context(), fixture.Group), commit.ErrCurrentChanged, "")
		run := func(seconds int, sources ...string) fsm.PastSwitchover {
			for range seconds {
				time.Sleep(time.Second)
				for _, source := range sources {
					hear(t, l, source)
				}
				l.Elector.CheckGroups(t.Context())
			}
			g, _ := l.Group(fixture.Group)
			return g.History[len(g.History)-1]
		}
		expect.Equal(t, "current while both send", run(180, "a", "b").To, "a")
		expect.Equal(t, "current within the timeout", run(14, "b").To, "a")
		if last := run(3, "b"); last.To != "b" || last.Reason != fsm.ReasonSilence {
			t.Errorf("%+v, want b because a is silent", last)
		}
	})
}

func TestSilentGroupWithAnOpenSwitchoverIsRarelyChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := fixture.NewLeader(t)
		hear(t, l, "a")
		expect.Error(t, l.Elector.ChooseFirstSource(t.Context(), fixture.Group), commit.ErrCurrentChanged, "")
		countChecks := func(seconds int, sources ...string) (checks int) {
			for range 2 * seconds {
				time.Sleep(time.Second / 2)
				for _, source := range sources {
					hear(t, l, source)
				}
				checks += len(l.Tracker.GroupsToCheck(l.UnsettledGroups()))
				l.Elector.CheckGroups(t.Context())
			}
			return checks
		}
		current := func() string {
			name, _, _ := l.Current(fixture.Group)
			return name
		}
		countChecks(180, "a", "b")
		countChecks(20, "b")
		countChecks(20)
		expect.Equal(t, "current", current(), "b")
		expect.Equal(t, "unsettled groups", len(l.UnsettledGroups()), 1)
		expect.Equal(t, "checks in a minute of silence", countChecks(60), 2)

		l.Must(fsm.Encode(&fsm.SourceOp{Op: fsm.OpPin, Group: fixture.Group, Source: "b"}))
		expect.Equal(t, "checks in a second after a command", countChecks(1), 2)
		l.Must(fsm.Encode(&fsm.SourceOp{Op: fsm.OpUnpin, Group: fixture.Group}))
		countChecks(1)
		countChecks(1, "a")
		expect.Equal(t, "current after a has returned", current(), "a")
	})
}
