package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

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
		"another storage":          {[]string{rest("db|shop") + teamEntry("shop", elsewhere, "keep", "shop")}, 2},
		"another tenant":           {[]string{strings.Replace(rest("db|shop"), "OrgID: rest", "OrgID: x", 1) + shop}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := withTeamsBacklog(t, url)
			for _, file := range c.files {
				n.configure("remote_write:\n" + file)
				expect.NoError(t, n.Reload())
			}
			n.ahead.Add(int64(3 * time.Second))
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
	expect.Error(t, n.Reload(), nil, "that shop will not get")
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
	expect.Error(t, reload("/other", "db|shop"), nil, "keep the tenant, user and path of rest until")
	expect.NoError(t, reload("", "db")) // the way out that the error names
	expect.NoError(t, reload("/other", "db"))
	expect.NoError(t, reload("/other", "db|shop"))
}

func TestNewTeamKeepsItsNameUntilItsBacklogIsDelivered(t *testing.T) {
	t.Parallel()
	url := newStorage(t).URL
	n := withTeamsBacklog(t, url)
	n.eventually("an old backlog", func() bool { return n.destination("rest").Backlog.OldestSeconds > 6 })
	reload := func(file string) error {
		n.configure("remote_write:\n" + file)
		return n.Reload()
	}
	rest := teamEntry("rest", url, "drop", "db|shop")
	expect.NoError(t, reload(rest+teamEntry("shpo", url, "keep", "shop")))
	expect.Error(t, reload(rest+teamEntry("shop", url, "keep", "shop")), nil, "keep shpo until rest has delivered")
	expect.NoError(t, reload(teamEntry("rest", url, "drop", "db")))
	expect.NoError(t, reload(rest+teamEntry("shop", url, "keep", "shop")))
}
