package problems

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// life is the period in which a source sends, in seconds before the observation.
type life struct {
	name     string
	from, to int
}

// groupOf returns a group whose sources send one request of 100 samples per second. The first source that sends is
// current, until it has been silent for 15 seconds. No times are known from before the restart.
func groupOf(now time.Time, restart int, lives ...life) api.GroupStatus {
	g := api.GroupStatus{Name: "prod", NewestSampleAt: now, AcceptedPerSecond: 100}
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }
	storedTo := lives[0].from
	for _, l := range lives {
		s := api.SourceStatus{Name: l.name, IntervalSeconds: 1}
		if l.to < restart {
			s.FirstRequestAt, s.LastRequestAt, s.NewestSampleAt = ago(min(l.from, restart)), ago(l.to), ago(l.to)
		}
		if g.Current != "" {
			s.StandbyRequests = uint64(max(0, l.from-max(l.to, storedTo-15)))
		}
		if l.to < storedTo {
			s.Received = uint64(100 * (min(l.from, storedTo) - l.to))
			g.Current, storedTo = l.name, l.to
		}
		g.Standby.Requests += s.StandbyRequests
		g.Sources = append(g.Sources, s)
	}
	g.StandbySamples.Sent = 100 * g.Standby.Requests
	return g
}

func TestOnlyAGroupWithFewerSourcesThanUsualHasNoStandby(t *testing.T) {
	const hour, day = 3600, 24 * 3600
	for name, tt := range map[string]struct {
		lives    []life
		isMissed bool
	}{
		"a pod is recreated":              {[]life{{"p1", day, 200}, {"p2", 195, 0}}, false},
		"a rolling update":                {[]life{{"p1", day, 200}, {"p2", 240, 0}}, false},
		"several rolling updates":         {[]life{{"p1", day, hour}, {"p2", hour + 60, 200}, {"p3", 260, 0}}, false},
		"the standby of a pair stops":     {[]life{{"a", day, 0}, {"b", day, 200}}, true},
		"the current source stops":        {[]life{{"a", day, 200}, {"b", day, 0}}, true},
		"a pair that is two minutes old":  {[]life{{"a", 330, 200}, {"b", 320, 0}}, true},
		"a standby that was added lately": {[]life{{"a", 90 * day, 0}, {"b", hour, 200}}, true},
		"a pair is replaced by one pod":   {[]life{{"p1", day, 210}, {"p2", day, 200}, {"p3", 190, 0}}, true},
	} {
		for restarted, restart := range map[string]int{"never": 100 * day, "before the change": 280, "afterwards": 100} {
			l := healthy()
			l.Groups = []api.GroupStatus{groupOf(l.Now, restart, tt.lives...)}
			expect.Equal(t, name+", nodes restarted "+restarted, len(problemsOfKind(l, api.KindWithoutStandby)) > 0, tt.isMissed)
		}
	}
}

func TestProblemOfATriedStandbyEndsAfterARestartToo(t *testing.T) {
	l := healthy()
	l.Groups = []api.GroupStatus{groupOf(l.Now, 1000, life{"a", 3000, 0}, life{"b", 3000, 2900})}
	expect.Equal(t, "problems", len(problemsOfKind(l, api.KindWithoutStandby)), 0)
}

// p1 has sent for a minute. p2 replaces it, and is a standby for two minutes before it takes over.
func TestPodThatWaitedForItsPredecessorIsNoPairAfterARestart(t *testing.T) {
	for _, rate := range []float64{100, 0} { // 0: not known yet
		l := healthy()
		g := groupOf(l.Now, 100, life{"p1", 400, 340}, life{"p2", 335, 0})
		g.AcceptedPerSecond = rate
		g.Sources[1].StandbyRequests = 120
		g.Standby = api.StandbyRequests{Requests: 120, Backfilled: 120}
		g.StandbySamples.Sent = 12_000
		g.Switchovers = []api.Switchover{{From: "p1", To: "p2", Backfilled: 12_000}}
		l.Groups = []api.GroupStatus{g}
		expect.Equal(t, "problems", len(problemsOfKind(l, api.KindWithoutStandby)), 0)
	}
}
