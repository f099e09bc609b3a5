package switchover

import (
	"errors"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// This test measures how long live requests of a source with a million series wait at a switchover. Before it, two scrapes were delivered
// and two more are buffered. The test prints the time. To compare versions, name another binary in HIGHLANDER_BINARY.
func TestSwitchoverOfAMillionSeries(t *testing.T) {
	harness.OnlyForRelease(t)
	r := harness.NewRig(t, 3).Start()
	a, b := r.Source("a"), r.Source("b")
	for _, s := range r.Sources {
		s.Series, s.Shards, s.Step, s.Base = 1_000_000, 50, 15*time.Second, time.Now().Add(-time.Minute)
	}
	a.Burst(2)
	b.Burst(4)
	r.WaitDrained(r.Storage.Name)
	r.CommandUntilDone("destination", "pause", r.Storage.Name) // delivery would take CPU time as well
	leader, began := r.Leader(), time.Now()
	r.CommandUntilDone("source", "promote", "g", "b")
	delivered := 2 * uint64(a.Series)
	r.WaitGroup("g", "to count all of it", func(g harness.Group) bool {
		return g.Current == "b" && g.Samples.Accepted == 2*delivered && len(g.Switchovers) == 2 && g.Switchovers[1].Backfilled == delivered && g.Switchovers[1].Deduplicated == delivered
	})
	all := time.Since(began)
	cutoffs, err := leader.Metric("highlander_ingest_cutoffs_build_duration_seconds_sum")
	change, err2 := leader.Metric("highlander_ingest_switchover_duration_seconds_sum")
	expect.NoError(t, errors.Join(err, err2))
	t.Logf("FIGURES %s: live requests waited %.1f s, of it for the cutoffs %.1f s; all is counted after %s", t.Name(), change, cutoffs, formatSeconds(all))
}
