package upgrade

import (
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// RemembersRules reports whether a release keeps the former rules of its destinations, in rules.json or in its state.
func RemembersRules(commit string) bool { return harness.IsSince(commit, harness.Release1130) }

// WithTeams returns the name of the fixture that a release has written by MoveTeam.
func WithTeams(commit string) string { return commit + ".teams" }

// TeamFixture describes the data directory that a release has left after MoveTeam.
type TeamFixture struct {
	Rest, Shop Digest // the samples that each tenant must get
}

// TeamScenario is a cluster whose destination rest gets the series of all teams, until AddShop is called.
type TeamScenario struct {
	*harness.Rig
	// URL, if set, is in the configuration, and the storage acts as the proxy for it. Moved series do not follow a new URL.
	URL string
}

// NewTeamScenario prepares that cluster, and does not start it.
func NewTeamScenario(t testing.TB, nodes int) TeamScenario {
	lts := harness.NewStorage(t, "lts", &history.Log{})
	s := TeamScenario{Rig: harness.RigOf(lts, harness.NewCluster(t, nodes))}
	s.Set("storage", "max_bytes", "64MiB").Set("storage", "min_free_bytes", "1MiB")
	for _, n := range s.Nodes {
		n.SetDestinations(s.tenant("rest", "drop", "search"))
	}
	return s
}

func (s TeamScenario) tenant(name, action, teams string) harness.Map {
	to := harness.DestinationAt(name, s.Storage.URL())
	if s.URL != "" {
		to["url"], to["proxy_url"] = s.URL, s.Storage.URL()
	}
	to["headers"] = harness.Map{"X-Scope-OrgID": name}
	to["write_relabel_configs"] = []harness.Map{{"source_labels": []string{"team"}, "regex": teams, "action": action}}
	return to
}

// AddShop gives the team shop a tenant of its own in the nodes' configuration.
func (s TeamScenario) AddShop() {
	for _, n := range s.Nodes {
		n.SetDestinations(s.tenant("rest", "drop", "search|shop"), s.tenant("shop", "keep", "shop"))
	}
}

// MoveTeam gives running nodes a backlog of the teams db and shop, in the middle of which shop is added by a reload.
// The backlog ends with a scrape of a pair whose `up` = 0 is still postponed.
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
	for _, n := range s.Nodes {
		n.Reload()
	}
	s.WaitDestination("shop", "to be registered", func(d harness.Destination) bool { return d.Cursor > 0 })
	write("db", &rest)
	write("shop", &shop)
	return TeamFixture{Rest: DigestOf(append(rest, s.postponeFailure()...)), Shop: DigestOf(shop)}
}

// postponeFailure makes the current source of a pair send `up` = 0, which then waits for the standby's next scrape.
// It returns the samples of the current source.
func (s TeamScenario) postponeFailure() (current []history.Sample) {
	scrape := func(source string, ago time.Duration, value float64, want int) history.Sample {
		up := harness.NewPoint("__name__", "up", "instance", "i", "job", "postponed")
		up.Time, up.Value = up.Time-ago.Milliseconds(), value
		status, response := s.Write(s.Nodes[0], "pair", source, up)
		expect.Equal(s.T, "status of a scrape ("+response+")", status, want)
		return up.Sample()
	}
	for ago := time.Minute; ago > 0; ago -= 15 * time.Second {
		current = append(current, scrape("a", ago, 1, http.StatusNoContent))
		scrape("b", ago-7*time.Second, 1, http.StatusAccepted)
	}
	s.Leader().WaitMetric("highlander_fill_table_builds_total", func(n float64) bool { return n > 0 })
	return append(current, scrape("a", 0, 0, http.StatusNoContent))
}
