package upgrade

import (
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// RemembersRules reports whether a release keeps the former rules of its destinations in rules.json.
func RemembersRules(commit string) bool { return harness.IsSince(commit, harness.Release1130) }

// WithTeams returns the name of the fixture that a release has written by MoveTeam.
func WithTeams(commit string) string { return commit + ".teams" }

// TeamFixture describes the data directory that a release has left after MoveTeam.
type TeamFixture struct {
	Rest, Shop Digest // the samples that each tenant must get
}

// TeamScenario is a node whose destination rest gets the series of all teams, until AddShop is called.
type TeamScenario struct {
	*harness.Rig
}

// NewTeamScenario prepares that node, and does not start it.
func NewTeamScenario(t testing.TB) TeamScenario {
	lts := harness.NewStorage(t, "lts", &history.Log{})
	s := TeamScenario{harness.RigOf(lts, harness.NewCluster(t, 1))}
	s.Set("storage", "max_bytes", "64MiB").Set("storage", "min_free_bytes", "1MiB")
	s.Nodes[0].SetDestinations(s.tenant("rest", "drop", "search"))
	return s
}

func (s TeamScenario) tenant(name, action, teams string) harness.Map {
	to := harness.DestinationAt(name, s.Storage.URL())
	to["headers"] = harness.Map{"X-Scope-OrgID": name}
	to["write_relabel_configs"] = []harness.Map{{"source_labels": []string{"team"}, "regex": teams, "action": action}}
	return to
}

// AddShop gives the team shop a tenant of its own in the node's configuration.
func (s TeamScenario) AddShop() {
	s.Nodes[0].SetDestinations(s.tenant("rest", "drop", "search|shop"), s.tenant("shop", "keep", "shop"))
}

// MoveTeam gives a running node a backlog of the teams db and shop, in the middle of which shop is added by a reload.
func (s TeamScenario) MoveTeam() TeamFixture {
	var rest, shop []history.Sample
	at := time.Now()
	write := func(team string, to *[]history.Sample) {
		for range 20 {
			at = at.Add(time.Millisecond)
			p := harness.NewPoint("__name__", "orders", "team", team)
			p.Time = at.UnixMilli()
			status, response := s.Write(s.Nodes[0], "g", "a", p)
			expect.Equal(s.T, "status of a write ("+response+")", status, http.StatusNoContent)
			*to = append(*to, p.Sample())
		}
	}
	s.Storage.Down()
	write("db", &rest)
	write("shop", &rest)
	s.AddShop()
	s.Nodes[0].Reload()
	s.WaitDestination("shop", "to be registered", func(d harness.Destination) bool { return d.Cursor > 0 })
	time.Sleep(3 * time.Second) // both tenants get the team's samples of the first two seconds
	write("db", &rest)
	write("shop", &shop)
	return TeamFixture{Rest: DigestOf(rest), Shop: DigestOf(shop)}
}
