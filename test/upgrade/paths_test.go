package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestFixturesKeepTheirPathsLeaseAndProof(t *testing.T) {
	for _, commit := range harness.Releases {
		if !HasPaths(commit) {
			continue
		}
		t.Run(commit, func(t *testing.T) {
			var want PathFixture
			description := expect.Value(os.ReadFile(harness.FixturePath(WithPaths(commit), ".json")))
			expect.NoError(t, json.Unmarshal(description, &want))
			s := NewPathScenario(t)
			n := s.Nodes[0]
			n.UnpackFixture(WithPaths(commit))
			n.Start().WaitReady()
			expect.Equal(t, "servers", fmt.Sprint(s.Servers()), fmt.Sprint(want.Servers))
			expect.Equal(t, "status of another run's lease", s.TakeLease("other"), http.StatusServiceUnavailable)
			expect.Equal(t, "status of the holder's lease", s.TakeLease("holder"), http.StatusOK)
			got := s.Verifications()
			for i := 0; commit == harness.Release160 && i < len(got); i++ { // that release did not list them
				got[i].OpenFindings = nil
			}
			expect.Equal(t, "results of verify", fmt.Sprint(got), fmt.Sprint(want.Verifications))

			s.WaitDrained("lts")
			var times []int64
			for _, sample := range Arrived(t, s.Storage) {
				times = append(times, sample.Time)
			}
			expect.Equal(t, "times of the samples at lts", fmt.Sprint(times), fmt.Sprint(want.Times))
			next := upAt(time.UnixMilli(want.Times[len(want.Times)-1]).Add(time.Second))
			expect.Equal(t, "status of the path in use", s.WriteByPath("a", "n1", next), http.StatusNoContent)
			expect.Equal(t, "status of the spare path", s.WriteByPath("a", "n2", next), http.StatusAccepted)
		})
	}
}
