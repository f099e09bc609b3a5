package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func teamEntry(name, url, action, regex string) string {
	return fmt.Sprintf("- {name: %s, url: '%s', headers: {X-Scope-OrgID: %[1]s}, "+
		"write_relabel_configs: [{action: %[3]s, source_labels: [team], regex: '%s'}]}\n", name, url, action, regex)
}

// withTeamsBacklog starts a node whose paused destination rest drops the team db, and has one sample of each of four teams waiting.
func withTeamsBacklog(t *testing.T, url string) *node {
	n := start(t, "remote_write:\n"+teamEntry("rest", url, "drop", "db"))
	n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": "pause", "name": "rest"})
	n.writeTeams("db", "shop", "noisy", "other")
	return n
}

func (n *node) writeTeams(teams ...string) {
	var request prompb.WriteRequest
	for _, team := range teams {
		request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: "m"}, {Name: "team", Value: team}},
			Samples: []prompb.Sample{{Timestamp: time.Now().UnixMilli()}},
		})
	}
	expect.Equal(n.t, "status", n.writeRequest("?highlander_source=a", &request), http.StatusNoContent)
}

func TestBacklogKeepsTheSeriesOfANewDestination(t *testing.T) {
	t.Parallel()
	url, elsewhere := newStorage(t).URL, newStorage(t).URL
	rest := func(regex string) string { return teamEntry("rest", url, "drop", regex) }
	shop := teamEntry("shop", url, "keep", "shop")
	for name, c := range map[string]struct {
		files []string
		want  uint64
	}{
		"in one step":              {[]string{rest("db|shop") + shop}, 3},
		"in two steps":             {[]string{rest("db") + shop, rest("db|shop") + shop}, 3},
		"two teams":                {[]string{rest("db|shop") + shop, rest("db|shop|noisy") + shop + teamEntry("noisy", url, "keep", "noisy")}, 3},
		"another team is dropped":  {[]string{rest("db|shop|noisy") + shop}, 2},
		"a team that it never got": {[]string{rest("db|shop") + teamEntry("shop", url, "keep", "db|shop")}, 3},
		"another storage":          {[]string{rest("db|shop") + teamEntry("shop", elsewhere, "keep", "shop")}, 3},
		"the team is renamed":      {[]string{rest("db|shop") + shop, rest("db|shop") + strings.Replace(shop, "name: shop", "name: x", 1)}, 3},
		"the team is removed":      {[]string{rest("db|shop") + shop, rest("db|shop")}, 3},
		"another tenant":           {[]string{strings.Replace(rest("db|shop"), "OrgID: rest", "OrgID: x", 1) + shop}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := withTeamsBacklog(t, url)
			for _, file := range c.files {
				n.configure("remote_write:\n" + file)
				expect.NoError(t, n.Reload())
			}
			n.writeTeams("shop") // only the new destination gets this one
			n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": "resume", "name": "rest"})
			n.eventually("delivered", func() bool { return n.destination("rest").Backlog.Entries == 0 })
			expect.Equal(t, "delivered", n.destination("rest").Samples.Delivered, c.want)
		})
	}
}

func TestTeamIsNotMovedOutOfABacklogThatGetsAnotherAccount(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	n.eventually("an old backlog", func() bool { return n.destination("rest").Backlog.OldestSeconds > 5.5 })
	n.configure("remote_write:\n" + teamEntry("rest", url+"/other", "drop", "db|shop") + teamEntry("shop", url, "keep", "shop"))
	expect.Error(t, n.Reload(), nil, "series that have moved to shop")
}

func TestBacklogOfANewTeamKeepsItsAccount(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	n.eventually("an old backlog", func() bool { return n.destination("rest").Backlog.OldestSeconds > 6 })
	reload := func(path, regex string) error {
		n.configure("remote_write:\n" + teamEntry("rest", url+path, "drop", regex) + teamEntry("shop", url, "keep", "shop"))
		return n.Reload()
	}
	expect.NoError(t, reload("", "db|shop"))
	expect.Error(t, reload("/other", "db|shop"), nil, "another tenant, user or URL must not get them")
	expect.NoError(t, reload("", "db")) // the way out that the error names
	expect.NoError(t, reload("/other", "db"))
	expect.NoError(t, reload("/other", "db|shop"))
}

func (n *node) gapsAt(destination, cause string) (count int) {
	var list api.GapList
	_, text := n.admin(http.MethodGet, api.GapsPath, nil)
	expect.NoError(n.t, json.Unmarshal([]byte(text), &list))
	for _, g := range list.Gaps {
		if g.Destination == destination && g.Cause == cause {
			count++
		}
	}
	return count
}

// The backlog is younger than a reload refuses.
func TestMovedSeriesThatLoseTheirAccountAreAGap(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	n.ahead.Add(int64(-time.Minute))
	n.configure("remote_write:\n" + teamEntry("rest", url+"/other", "drop", "db|shop|idle") + teamEntry("shop", url, "keep", "shop") +
		teamEntry("idle", url, "keep", "idle"))
	expect.NoError(t, n.Reload())
	n.eventually("a gap", func() bool { return n.gapsAt("shop", "moved") == 1 })
	expect.Equal(t, "gaps of a team without samples", n.gapsAt("idle", "moved"), 0)
}

func TestMovedSeriesThatHoldUpTheOthersCanBeSkipped(t *testing.T) {
	t.Parallel()
	var isLimited atomic.Bool
	isLimited.Store(true)
	url := serveTenants(t, func(string) int {
		if isLimited.Load() {
			return http.StatusTooManyRequests
		}
		return http.StatusNoContent
	})
	n := start(t, "remote_write:\n"+teamEntry("rest", url, "drop", "db"))
	n.writeTeams("shop", "noisy", "other")
	n.configure("remote_write:\n" + teamEntry("rest", url, "drop", "db|noisy") + teamEntry("noisy", url, "keep", "noisy"))
	expect.NoError(t, n.Reload())
	n.eventually("the advice", func() bool {
		return slices.ContainsFunc(n.status().Problems, func(p api.Problem) bool {
			return strings.Contains(p.Detail, "moved to noisy") && strings.Contains(p.Action, "destination skip --moved rest")
		})
	})
	n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": api.OpSkipMoved, "name": "rest"})
	isLimited.Store(false)
	n.eventually("delivered", func() bool { return n.destination("rest").Backlog.Entries == 0 })
	expect.Equal(t, "delivered", n.destination("rest").Samples.Delivered, 2)
	expect.Equal(t, "gaps", n.gapsAt("noisy", "skipped"), 1)
}

func TestReloadAndStatusNameTheSeriesThatHaveMoved(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	reload := func(regex string, teams ...string) string {
		file := "remote_write:\n" + teamEntry("rest", url, "drop", regex)
		for _, team := range teams {
			file += teamEntry(team, url, "keep", team)
		}
		n.configure(file)
		var result api.Reload
		_, text := n.admin(http.MethodPost, api.ReloadPath, struct{}{})
		expect.NoError(t, json.Unmarshal([]byte(text), &result))
		return fmt.Sprint(result.Moved)
	}
	awaitStatus := func(want string) {
		n.eventually("the status to name "+want, func() bool { return fmt.Sprint(n.destination("rest").MovedTo) == want })
	}
	expect.Equal(t, "a team without samples", reload("db|idle", "idle"), "[]")
	expect.Equal(t, "two teams", reload("db|shop|noisy", "shop", "noisy"), "[{rest [noisy shop]}]")
	awaitStatus("[noisy shop]")
	expect.Equal(t, "one is rolled back", reload("db|shop", "shop"), "[{rest [shop]}]")
	awaitStatus("[shop]")
	n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": api.OpSkipMoved, "name": "rest"})
	awaitStatus("[]")
	expect.Equal(t, "after the skip", reload("db|shop", "shop"), "[]")
}

func TestNewNameWithOtherRulesWaitsForTheBacklog(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	n.ahead.Add(int64(time.Minute))
	reload := func(regex string) error {
		n.configure("remote_write:\n" + strings.Replace(teamEntry("rest", url, "drop", regex), "name: rest", "name: shared", 1))
		return n.Reload()
	}
	expect.Error(t, reload("db|noisy"), nil, "rename it in one reload, and change the rules in another")
	expect.NoError(t, reload("db"), reload("db|noisy"))
	expect.Equal(t, "backlog", n.destination("shared").Backlog.Samples, 4)
}
