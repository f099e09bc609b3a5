package docs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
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
	servers []*guideServer
}

// startGuideSite gives the servers a page's entry of remote_write. Server a is current.
func startGuideSite(t *testing.T, s *transcript, page string) *guideSite {
	site := &guideSite{storage: harness.StartVictoriaMetrics(t)}
	site.Cluster = harness.NewCluster(t, 1, harness.DestinationAt("lts", site.storage.WriteURL())).Start().WaitReady()
	site.node = site.Nodes[0]
	s.means("127.0.0.1:6746", site.node.ClusterAddr)
	s.hideVersion()
	entry := regexp.MustCompile(`(?m)^remote_write:\n(.*\n)?.*http://(\w+:6745).*\n`).FindStringSubmatch(readPage(t, page))
	scrape := fmt.Sprintf("global: {scrape_interval: 2s}\nscrape_configs: [{job_name: db, static_configs: [{targets: ['%s']}]}]\n",
		startConstantTarget(t))
	for _, name := range []string{"a", "b"} {
		config := scrape + replaceTexts(t, entry[0], entry[2], site.node.Web, "source=a", "source="+name)
		server := newGuideServer(t, name, config)
		server.start()
		site.servers = append(site.servers, server)
		s.means(name+":9090", server.web)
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
	s := newTranscript(t, "docs/guide/getting-started.md")
	site := startGuideSite(t, s, s.page)
	s.await(site.node.Command)
	site.servers[0].Terminate(t)
	site.WaitGroup("prod", "a measured switchover", func(g harness.Group) bool {
		return g.Current == "b" && g.Switchovers[len(g.Switchovers)-1].LargestGapSeconds > 0
	})
	s.await(site.node.Command)

	site.servers[0].start()
	s.means("localhost:8428", site.storage.Web)
	s.means("--since 5m", "--since 20s --until 10s")
	s.await(func(args ...string) harness.Result { return harness.Run(t, args...) })
}

func TestClustersPageShowsRealOutput(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	s := newTranscript(t, "docs/guide/clusters.md")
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

func TestSourcesPageShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/guide/sources.md")
	site := startGuideSite(t, s, "README.md")
	s.await(site.node.Command)
	s.run(site.node.Command)
	site.WaitCurrent("prod", "b")
}

// A Prometheus server stands in for Mimir.
func TestStoragesPageShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/guide/storages.md")
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "12h"})
	node := harness.NewNode(t, "n1")
	configure(t, node, replaceTexts(t, blockAfterMark(t, s.page, "credentials"),
		"mimir:8080/api/v1/push", storage.Web+"/api/v1/write",
		"/etc/highlander/mimir.password", writeTempFile(t, "password", "secret")))
	node.Start().WaitReady()
	s.await(node.Command)
}

func TestSettingsPageShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/guide/settings.md")
	unused := harness.Address(harness.FreePort())
	node := harness.NewNode(t, "n1", harness.DestinationAt("lts", "http://"+unused+"/api/v1/write")).Start().WaitReady()
	configure(t, node, replaceTexts(t, blockAfterMark(t, s.page, "settings"),
		"lts.example", unused, "a:9090", unused+"/a", "b:9090", unused+"/b"))
	node.WriteConfig()
	s.means("/etc/highlander/highlander.yml", node.ConfigFile())
	s.run(func(args ...string) harness.Result { return harness.Run(t, args...) })
	s.run(node.Command)
	expectSays(t, node.Must("config", "show"), "refill_gaps: true")
}

// The rows of top depend on the targets, so only its headings are compared.
func TestSizingPageShowsTheTablesOfTop(t *testing.T) {
	t.Parallel()
	const page = "docs/guide/sizing.md"
	site := startGuideSite(t, &transcript{t: t}, "README.md")
	shown := shownRun.FindStringSubmatch(readPage(t, page))
	headings := func(output string) string {
		return wordsOf(strings.Join(regexp.MustCompile(`(?m)^BYTES.*`).FindAllString(output, -1), " "))
	}
	expect.Equal(t, "the headings", headings(site.node.Must(strings.Fields(shown[1])...)), headings(shown[2]))
}

func TestUpgradingPageShowsRealOutput(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	newTranscript(t, "docs/guide/upgrading.md").run(r.Nodes[0].Command)
}

// verify.TestMigration counts the samples of these steps.
func TestMigrationPageShowsRealOutput(t *testing.T) {
	t.Parallel()
	s := newTranscript(t, "docs/migration.md")
	site := startGuideSite(t, s, s.page)
	s.means("trial:8428", site.storage.Web)
	s.await(site.node.Command)
	checkTrialIsVerifiedForADay(t, s.argumentsOf(blockAfterMark(t, s.page, "trial"))[1:])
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

func checkTrialIsVerifiedForADay(t *testing.T, args []string) {
	var report string
	expect.Eventually(t, "a complete storage", func() error {
		got := harness.Run(t, append(args, "--until", "10s")...) // the trial is younger than the default of two minutes
		report = strings.Join(strings.Fields(got.Stdout), " ")
		return expect.ErrorUnless(got.Code == 0, "%+v", got)
	})
	expectSays(t, report, "The storage is complete. That covers every series.")
	times := regexp.MustCompile(`[\d-]{10} [\d:]{8}`).FindAllString(report, 2)
	from, to := expect.Value(time.Parse(time.DateTime, times[0])), expect.Value(time.Parse(time.DateTime, times[1]))
	expect.Equal(t, "the verified period", to.Sub(from).Round(time.Hour), 24*time.Hour)
}

// The index lists the pages of the guide, and each of them ends with a link to the next.
func TestGuideIsInReadingOrder(t *testing.T) {
	_, list, _ := strings.Cut(readPage(t, "docs/README.md"), "\n## Guide\n")
	list, _, _ = strings.Cut(list, "\n## ")
	var pages []string
	for _, link := range links.FindAllStringSubmatch(list, -1) {
		pages = append(pages, path.Join("docs", link[1]))
	}
	files := expect.Value(filepath.Glob(repositoryPath("docs/guide/*.md")))
	expect.Equal(t, "pages in the index, with README", len(pages), len(files)+1)
	lastLink := regexp.MustCompile(`\nNext: \[.*\]\((.*)\)\n$`)
	for i, want := range append(pages[1:], "docs/README.md#reference") {
		found := lastLink.FindStringSubmatch(readPage(t, pages[i]))
		if found == nil || path.Join(path.Dir(pages[i]), found[1]) != want {
			t.Errorf("%s ends with %q, want a link to %s", pages[i], found, want)
		}
	}
}

func TestManualNeedsNoFileForDevelopers(t *testing.T) {
	forDevelopers := regexp.MustCompile(`DECISIONS\.md|STORAGES\.md|test/README\.md|doc\.go`)
	for _, page := range listPages(t) {
		forOperators, _, _ := strings.Cut(readPage(t, page), "\n## A map of the code\n")
		expect.Equal(t, "the file for developers that "+page+" names", forDevelopers.FindString(forOperators), "")
	}
}
