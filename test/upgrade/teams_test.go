package upgrade

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// Only the former rules of rest, which the release has saved, still send it the earlier samples of shop.
func TestTeamThatMovedUnderAReleaseKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	for _, commit := range harness.Releases {
		if !RemembersRules(commit) {
			continue
		}
		t.Run(commit, func(t *testing.T) {
			var want TeamFixture
			expect.NoError(t, json.Unmarshal(expect.Value(os.ReadFile(harness.FixturePath(WithTeams(commit), ".json"))), &want))
			s := NewTeamScenario(t, 1)
			s.Nodes[0].UnpackFixture(WithTeams(commit))
			s.URL = regexp.MustCompile(`http://[^"]+`).FindString(s.Nodes[0].Must("wal", "dump", "--output", "json"))
			s.AddShop()
			s.Set("sources", "fill", false) // or a postponed sample waits for three minutes
			s.Nodes[0].Start().WaitReady()
			s.checkArrives(want)
		})
	}
}

// Both versions lead in turn while the backlog waits, and one node is rolled back.
func TestMovedTeamSurvivesARollingUpgrade(t *testing.T) {
	forRollingReleases(t, func(t *testing.T, commit string, _ uint64) {
		s, old := NewTeamScenario(t, 3), harness.ReleaseBinary(t, commit)
		s.Set("sources", "failover_timeout", "10m")
		for _, n := range s.Nodes {
			n.Program = old
		}
		s.Start()
		want := s.MoveTeam()
		for i, program := range []string{"", "", "", old, ""} {
			n := s.Nodes[i%3]
			n.Stop()
			n.Program = program
			s.MakeLeader(n.Start().WaitReady())
		}
		s.Set("sources", "fill", false) // or the postponed sample waits for three minutes
		for _, n := range s.Nodes {
			n.Reload()
		}
		s.Storage.Up()
		s.checkArrives(want)
	})
}

func (s TeamScenario) checkArrives(want TeamFixture) {
	s.WaitDrained("rest")
	s.WaitDrained("shop")
	expect.Eventually(s.T, "the samples of each tenant", func() error {
		samples, isKnown := map[string][]history.Sample{}, map[string]map[history.Sample]bool{"rest": {}, "shop": {}}
		for _, r := range s.Storage.Requests() {
			for _, sample := range r.Samples {
				// A test of repeats sends a sample again, and an old backlog is followed by a test sample.
				if !isKnown[r.Tenant][sample] && !strings.Contains(sample.Series, "highlander_doctor") {
					samples[r.Tenant], isKnown[r.Tenant][sample] = append(samples[r.Tenant], sample), true
				}
			}
		}
		got := TeamFixture{Rest: DigestOf(samples["rest"]), Shop: DigestOf(samples["shop"])}
		return expect.ErrorUnless(got == want, "got %v, want %v", got, want)
	})
}
