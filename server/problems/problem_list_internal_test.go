package problems

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// loggedList is the problem list of one node, together with its log output.
type loggedList struct {
	*List
	lines bytes.Buffer
}

func newLoggedList() *loggedList {
	return &loggedList{List: NewList(new(History))}
}

// updateAsLeader updates the list of a leader that has found problems of these subjects.
func (m *loggedList) updateAsLeader(at time.Time, subjects ...string) {
	var found []api.Problem
	for _, subject := range subjects {
		found = append(found, api.Problem{Kind: "disk_short", Severity: api.Critical, Subject: subject, Text: fmt.Sprintf("%s at %d", subject, at.Unix())})
	}
	m.Update(found, at, false)
	m.write(at, func(api.Problem) bool { return true })
}

func (m *loggedList) write(at time.Time, mine func(api.Problem) bool) {
	m.LogChanges(slog.New(slog.NewTextHandler(&m.lines, nil)), at, func(subject string) bool { return subject != "gone" }, mine)
}

func (m *loggedList) since(t *testing.T, want ...time.Time) {
	t.Helper()
	list := m.Shown()
	if len(list) != len(want) {
		t.Fatalf("%+v, want %d problems", list, len(want))
	}
	for i := range list {
		if !list[i].Since.Equal(want[i]) {
			t.Errorf("%+v, want since %s", list[i], want[i])
		}
	}
}

func (m *loggedList) logged(t *testing.T, want ...string) {
	t.Helper()
	lines := strings.Split(strings.TrimSuffix(m.lines.String(), "\n"), "\n")
	m.lines.Reset()
	if len(want) == 0 {
		want = []string{""}
	}
	if len(lines) != len(want) {
		t.Fatalf("%q, want %q", lines, want)
	}
	for i := range lines {
		if !strings.Contains(lines[i], want[i]) {
			t.Errorf("%q, want %q", lines[i], want[i])
		}
	}
}

var began = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func after(seconds int) time.Time { return began.Add(time.Duration(seconds) * time.Second) }

// A problem keeps its start time while its text changes. The log has one line when it begins and one when it ends.
func TestProblemKeepsItsBeginning(t *testing.T) {
	m := newLoggedList()
	m.updateAsLeader(after(0), "n1")
	m.updateAsLeader(after(2), "n1")
	m.logged(t) // no line yet: the problem may end with an election
	m.updateAsLeader(after(3), "n1")
	m.logged(t, `msg="n1 at`)
	m.updateAsLeader(after(60), "n2", "n1")
	m.since(t, after(0), after(60))
	m.updateAsLeader(after(61), "n1") // n2 had a moment's problem
	m.since(t, after(0))
	for i := range 9 {
		m.updateAsLeader(after(62 + i))
		m.since(t)
	}
	m.logged(t)
	m.updateAsLeader(after(71))
	m.logged(t, `msg="the log of n1 has room again after 1m1s"`)
	m.updateAsLeader(after(72), "gone")
	m.since(t, after(72))
	m.updateAsLeader(after(75), "gone")
	m.updateAsLeader(after(85))
	m.logged(t, "gone at", `msg="resolved after 3s: gone at`)
}

// A follower shows the leader's problems and logs none of them. When it becomes the leader, the problems keep their start times.
// It then logs them once, so that its own log shows the outage.
func TestProblemsSurviveTheLeader(t *testing.T) {
	leader, follower := newLoggedList(), newLoggedList()
	for i := range 5 {
		leader.updateAsLeader(after(i), "n1")
		follower.Update(leader.Shown(), after(i), true)
		follower.write(after(i), IsNoMajority)
	}
	for i := range 60 { // no leader for a minute
		follower.UpdateWithoutLeader([]api.Problem{{Kind: api.KindNoMajority, Severity: api.Critical, Subject: "n2"}}, after(5+i))
		follower.write(after(5+i), IsNoMajority)
		follower.since(t, after(5))
	}
	follower.logged(t, "no_majority")
	follower.updateAsLeader(after(65), "n1")
	follower.since(t, after(0))
	follower.logged(t, `msg="n1 at`)
	follower.updateAsLeader(after(80), "n1")
	follower.logged(t, `msg="n2 has a leader again after 59s`)
	follower.updateAsLeader(after(90))
	follower.logged(t, `msg="the log of n1 has room again after`)
}

// The list has a limited number of problems. Those that were found first stay in it.
func TestProblemsAreBounded(t *testing.T) {
	m := newLoggedList()
	m.updateAsLeader(after(0), "first")
	var many []string
	for i := range 1000 {
		many = append(many, fmt.Sprintf("%01000d", i))
	}
	m.updateAsLeader(after(1), append(many, "first")...)
	list := m.Shown()
	text, err := json.Marshal(list)
	if err != nil || len(text) > 2*problemBytesMax || len(list) < 10 || list[0].Subject != "first" || len(m.known) != len(list) {
		t.Errorf("%d problems in %d bytes, %d known, the first is %+v, %v", len(list), len(text), len(m.known), list[0], err)
	}
	m.Update(append(slices.Concat(list, list), api.Problem{Kind: "node_down", Severity: api.Warning}), after(2), false)
	expect.Equal(t, "the last problem of a full list", m.Shown()[len(m.Shown())-1].Kind, "node_down")
}

// The problem of a group goes on while first one source is silent and then another. Its time is that of the silence
// which its text names, on the leader and on a follower.
func TestSilentSinceIsWhenTheSourceFellSilent(t *testing.T) {
	l, leader, follower := healthy(), newLoggedList(), newLoggedList()
	for _, step := range []struct {
		a, b, since int // seconds before the observation
		pinned      string
	}{{0, 600, 600, ""}, {300, 600, 300, ""}, {200, 0, 200, ""}, {100, 0, 100, "a"}} {
		l.Groups[0].Sources, l.Groups[0].Pinned = []api.SourceStatus{heard("a", step.a), heard("b", step.b)}, step.pinned
		leader.Update(l.FindAsLeader(nil), l.Now, false)
		leader.write(l.Now, func(api.Problem) bool { return true })
		follower.Update(leader.Shown(), l.Now, true)
		leader.since(t, after(3600-step.since))
		follower.since(t, after(3600-step.since))
		leader.logged(t, "silent")
	}
}

func TestNewLeaderResolvesNoProblemThatItCannotHaveFoundYet(t *testing.T) {
	lacksUp := func(group string) api.Problem {
		return api.Problem{Kind: "group_lacks_up", Subject: group, Text: group}
	}
	m := newLoggedList()
	for i := range 5 {
		m.Update([]api.Problem{lacksUp("fixed"), lacksUp("lasting"), {Kind: "node_down", Subject: "n3", Text: "n3"}}, after(i), true)
		m.write(after(i), IsNoMajority)
	}
	lead := func(second int, found ...api.Problem) {
		m.Update(m.WithInherited(found, after(second)), after(second), false)
		m.write(after(second), func(api.Problem) bool { return true })
	}
	m.Inherit(after(5))
	lead(5)
	lead(60)
	m.since(t, after(0), after(0))
	m.logged(t, "n3 is back")
	expect.Equal(t, "detail", m.Shown()[0].Detail, inheritedNote)
	lead(130, lacksUp("lasting"))
	expect.Equal(t, "detail once this leader has found it", m.Shown()[1].Detail, "")
	m.logged(t, "msg=lasting")
	lead(200, lacksUp("lasting"))
	m.since(t, after(0))
	m.logged(t, "resolved after 2m10s: fixed")
}

// A problem stays known for some seconds after its end. An election in that time must not bring it back.
func TestNewLeaderInheritsNoProblemThatHasEnded(t *testing.T) {
	ended, lasting := api.Problem{Kind: "source_behind", Subject: "ended"}, api.Problem{Kind: "source_behind", Subject: "lasting"}
	for _, secondsWithoutLeader := range []int{0, 30} {
		m := newLoggedList()
		m.Update([]api.Problem{ended, lasting}, after(0), true)
		m.Update([]api.Problem{lasting}, after(1), true)
		for i := range secondsWithoutLeader {
			m.UpdateWithoutLeader(nil, after(2+i))
			m.write(after(2+i), IsNoMajority)
		}
		now := after(2 + secondsWithoutLeader)
		m.Inherit(now)
		m.Update(m.WithInherited(nil, now), now, false)
		if shown := m.Shown(); len(shown) != 1 || shown[0].Subject != "lasting" {
			t.Errorf("after %d s without a leader: %+v", secondsWithoutLeader, shown)
		}
	}
}

func TestProblemBeginsAnewWhenItsEffectChanges(t *testing.T) {
	m := newLoggedList()
	observe := func(from, to int, effect string) {
		for second := from; second < to; second++ {
			found := api.Problem{Kind: api.KindDiskShort, Subject: "n1", Effect: effect, Text: diskShortText(effect, "n1")}
			m.Update([]api.Problem{found}, after(second), false)
			m.write(after(second), func(api.Problem) bool { return true })
		}
	}
	observe(0, 60, api.DataAtRisk)
	observe(60, 90, api.WritesRejected)
	m.since(t, after(60))
	observe(90, 91, api.DataAtRisk) // a log at its limit has room now and then
	observe(91, 120, api.WritesRejected)
	m.since(t, after(60))
	lines := m.lines.String()
	expect.Equal(t, lines, strings.Count(lines, "writes are rejected"), 1)
	expect.Equal(t, lines, strings.Count(lines, "\n"), 2)
}
