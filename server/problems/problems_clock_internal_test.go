package problems

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWrongClockOfTheLeaderNamesNoSource(t *testing.T) {
	for _, test := range []struct {
		ahead time.Duration
		want  string
	}{{3 * time.Hour, "ahead of"}, {-3 * time.Hour, "behind"}} {
		l := healthy()
		l.NodeClockAhead = test.ahead
		for i := range l.Groups[0].Sources {
			source := &l.Groups[0].Sources[i]
			source.NewestSampleAt, source.ClockAheadSeconds = l.Now.Add(-test.ahead), max(0, -test.ahead.Seconds())
		}
		// n2 agrees with the sources, and n3 with the leader.
		l.Reports["n2"] = NodeReport{Hashes: l.Reports["n2"].Hashes, Time: l.Now.Add(-test.ahead)}
		var got []string
		for _, p := range l.FindAsLeader(nil) {
			got = append(got, p.Kind+" "+p.Subject+": "+p.Text)
		}
		slices.Sort(got)
		expect.Equal(t, "problems", strings.Join(got, "\n"),
			"clock_differs n1: The clock of n1 is "+test.want+" the sources' clocks by 3h\n"+
				"clock_differs n3: The clock of n3 is "+test.want+" the sources' clocks by 3h")
	}
}

func TestDisorderedTargetsAreAClockProblemOfTheirGroup(t *testing.T) {
	l := healthy()
	l.Fills = []ingest.FillStatus{{Group: fsm.GroupID{Name: "prod"}, DisorderedTargets: 2, DisorderedJobs: []string{"node"}}}
	found := l.FindAsLeader(nil)
	expect.Equal(t, "problems", len(found), 1)
	p := found[0]
	expect.Equal(t, "problem", [3]string{p.Kind, p.Subject, p.Severity}, [3]string{"clock_differs", "prod", api.Warning})
	for _, want := range []string{"Targets of job node in group prod get no fills", "2 targets", "clock_skew_guard (500ms)", "localhost"} {
		expect.Equal(t, want, strings.Contains(p.Text+p.Detail+p.Action, want), true)
	}
}
