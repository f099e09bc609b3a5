package docs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// guideSite is a node between two real Prometheus servers and VictoriaMetrics.
type guideSite struct {
	*harness.Cluster
	node    *harness.Node
	storage *harness.VictoriaMetrics
	servers []*harness.Process
}

// startGuideSite gives the servers the page's entry of remote_write. Server a is current.
func startGuideSite(t *testing.T, s *transcript) *guideSite {
	site := &guideSite{storage: harness.StartVictoriaMetrics(t)}
	site.Cluster = harness.NewCluster(t, 1, harness.DestinationAt("lts", site.storage.WriteURL())).Start().WaitReady()
	site.node = site.Nodes[0]
	s.means("127.0.0.1:6746", site.node.ClusterAddr)
	s.hideVersion()
	entry := regexp.MustCompile(`(?m)^remote_write:\n(.*\n)?.*http://(\w+:6745).*\n`).FindStringSubmatch(readPage(t, s.page))
	scrape := fmt.Sprintf("global: {scrape_interval: 2s}\nscrape_configs: [{job_name: db, static_configs: [{targets: ['%s']}]}]\n",
		startConstantTarget(t))
	for _, name := range []string{"a", "b"} {
		address := harness.Address(harness.FreePort())
		config := scrape + replaceTexts(t, entry[0], entry[2], site.node.Web, "source=a", "source="+name)
		site.servers = append(site.servers, startPrometheusAt(t, address, name, config))
		s.means(name+":9090", address)
		site.WaitCurrent("prod", "a")
	}
	site.node.WaitMetric(`highlander_group_standby_samples_pending{group="prod",tenant=""}`, func(n float64) bool { return n > 1000 })
	return site
}

func startConstantTarget(t *testing.T) (address string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for table := range 200 {
			fmt.Fprintf(w, "db_rows{table=\"t%d\"} 1\n", table)
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// hideVersion shows a release's version in place of that of the build.
func (s *transcript) hideVersion() {
	version := strings.Fields(harness.MustRun(s.t, "version"))[1]
	s.toPage = append(s.toPage, version, harness.Version())
}

func TestGettingStartedShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/getting-started.md")
	site := startGuideSite(t, s)
	s.await(site.node.Command)
	site.servers[0].Terminate(t)
	site.WaitGroup("prod", "a measured switchover", func(g harness.Group) bool {
		return g.Current == "b" && g.Switchovers[len(g.Switchovers)-1].LargestGapSeconds > 0
	})
	s.await(site.node.Command)
}

func TestClustersPageShowsRealOutput(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	s := newTranscript(t, "docs/clusters.md")
	s.run(func(args ...string) harness.Result { // it only writes files
		command := exec.Command(harness.Binary(t), args...)
		command.Dir = t.TempDir()
		return harness.Result{Stdout: string(expect.Value(command.Output()))}
	})
	for i, n := range r.Nodes {
		s.means(fmt.Sprintf("10.0.0.%d:6746", i+1), n.ClusterAddr)
	}
	first := r.Nodes[0]
	s.hideVersion()
	s.await(func(args ...string) harness.Result {
		r.MakeLeader(first)
		r.WaitStatus("the progress of all nodes", func(s harness.Status) error {
			isUnknown := func(n harness.NodeStatus) bool { return n.AppliedIndex == 0 }
			return expect.ErrorUnless(!slices.ContainsFunc(s.Cluster.Nodes, isUnknown), "%+v", s.Cluster.Nodes)
		})
		return first.Command(args...)
	})
	r.Nodes[2].Kill()
	s.await(first.Command) // it is refused until the leader has missed the node
}

// verify.TestMigration counts the samples of these steps.
func TestMigrationPageShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/migration.md")
	site := startGuideSite(t, s)
	s.means("trial:8428", site.storage.Web)
	s.await(site.node.Command)
	s.await(func(args ...string) harness.Result { return harness.Run(t, args...) })
	for range 4 { // the cutover
		s.run(site.node.Command)
	}

	site.node.Must("source", "pin", "prod", "a")
	// The servers are reloaded one after the other. Without the pin, b would take over once a has been silent for long enough.
	site.servers[0].Terminate(t)
	site.WaitGroup("prod", "b to be well ahead of a", func(g harness.Group) bool {
		return g.Source("b").NewestSampleAt.Sub(g.Source("a").NewestSampleAt) > 3*time.Second
	})
	site.servers[1].Terminate(t)
	for range 3 { // the end of the way back; a source can be forgotten only once it is silent
		s.await(site.node.Command)
	}
	site.WaitStatus("no group and no problem", func(s harness.Status) error {
		return expect.ErrorUnless(len(s.Groups)+len(s.Problems) == 0, "%+v, %+v", s.Groups, s.Problems)
	})
}

func TestManualNeedsNoFileForDevelopers(t *testing.T) {
	forDevelopers := regexp.MustCompile(`DECISIONS\.md|STORAGES\.md|test/README\.md|doc\.go`)
	for _, page := range listPages(t) {
		forOperators, _, _ := strings.Cut(readPage(t, page), "\n## A map of the code\n")
		expect.Equal(t, "the file for developers that "+page+" names", forDevelopers.FindString(forOperators), "")
	}
}
