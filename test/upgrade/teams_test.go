package upgrade

import (
	"encoding/json"
	"os"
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
			s := NewTeamScenario(t)
			s.AddShop()
			s.Nodes[0].UnpackFixture(WithTeams(commit))
			s.Nodes[0].Start().WaitReady()
			s.WaitDrained("rest")
			s.WaitDrained("shop")
			got, isKnown := map[string][]history.Sample{}, map[string]map[history.Sample]bool{"rest": {}, "shop": {}}
			for _, r := range s.Storage.Requests() {
				for _, sample := range r.Samples {
					if !isKnown[r.Tenant][sample] { // a test of repeats sends a sample again
						got[r.Tenant], isKnown[r.Tenant][sample] = append(got[r.Tenant], sample), true
					}
				}
			}
			expect.Equal(t, "samples by tenant", TeamFixture{Rest: DigestOf(got["rest"]), Shop: DigestOf(got["shop"])}, want)
		})
	}
}
