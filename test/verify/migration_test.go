package verify

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// The steps of docs/migration.md leave no hole and store nothing twice. On the direct route only server a is stored, as
// behind an HA tracker, and the way back begins with a backlog.
func TestMigration(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	forEachStorage(t, func(t *testing.T, final storage) {
		trial, discarded := startVictoriaMetrics(t), startVictoriaMetrics(t)
		r := &rig{t: t, Cluster: harness.NewCluster(t, 1, harness.DestinationAt("lts", trial.write)).Start().WaitReady()}
		node := r.Nodes[0]
		headers := harness.Map{"X-Scope-OrgID": tenant}
		direct := func(name string) harness.Map {
			return harness.Map{
				"name": "direct", "url": map[string]string{"a": final.write, "b": discarded.write}[name], "headers": headers,
				"write_relabel_configs": []harness.Map{{"action": "labeldrop", "regex": "__replica__"}},
			}
		}
		through := func(name string) harness.Map {
			return harness.Map{"name": "highlander", "url": node.WriteURL() + "?highlander_group=prod&highlander_source=" + name}
		}
		a, b, configOf := livePair(t, func(name string) []harness.Map { return []harness.Map{direct(name)} })
		use := func(entries ...func(name string) harness.Map) {
			for _, s := range []*server{a, b} {
				var writes []harness.Map
				for _, entry := range entries {
					writes = append(writes, entry(s.name))
				}
				s.reload(configOf(s.name, writes))
			}
		}
		verify := func(at storage, entry string, since time.Time) {
			t.Helper()
			waitScrapes(t, at.query, 5)
			until := time.Now()
			waitScrapes(t, at.query, 3)
			expectOutput(t, harness.Run(t, "verify", "--prometheus", a.url, "--prometheus", b.url, "--query-url", at.query, "--tenant", tenant,
				"--remote-write", entry, "--since", since.Format(time.RFC3339), "--until", until.Format(time.RFC3339)), 0, "complete")
		}
		waitScrapes(t, b.url, 1)
		waitScrapes(t, final.query, 3)

		use(direct, through)
		waitScrapes(t, trial.query, 3)
		began := time.Now()
		verify(trial, "highlander", began)
		verify(final, "direct", began)

		node.Must("source", "pin", "prod", "a")
		r.WaitCurrent("prod", "a")
		waitScrapes(t, trial.query, 2)
		node.Must("destination", "pause", "lts")
		use(through)
		node.SetDestinations(destinationFor(final))
		node.WriteConfig()
		node.Must("config", "reload")
		node.Must("destination", "resume", "lts")
		node.Must("source", "unpin", "prod")
		verify(final, "highlander", began)

		node.Must("destination", "pause", "lts")
		waitScrapes(t, a.url, 5)
		node.Must("source", "pin", "prod", "a")
		use(direct, through)
		waitScrapes(t, final.query, 3)
		use(direct)
		node.Must("destination", "resume", "lts")
		r.WaitDrained("lts")
		node.Stop()
		verify(final, "direct", began)
	})
}
