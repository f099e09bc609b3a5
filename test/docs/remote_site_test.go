package docs

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// A site and a central node start with the guide's configurations, and each command of the reference succeeds.
func TestRemoteSiteRuns(t *testing.T) {
	t.Parallel()
	c := startCentre(t, 1)
	node := c.newSite("east", c.Nodes[0]).node.Start().WaitReady()
	for line := range strings.Lines(blockAfterMark(t, sitesReference, "site-commands")) {
		args := strings.Fields(comment.ReplaceAllString(line, ""))[1:]
		if last := len(args) - 1; args[last] == "highlander.yml" {
			args[last] = node.ConfigFile()
		} else {
			args = append(args, "--url", node.URL(""))
		}
		harness.MustRun(t, args...)
	}
	expectSays(t, node.Command("doctor").Stdout, recognizesCentre)
	if groups := c.Status().Groups; len(groups) > 0 {
		t.Errorf("doctor has created groups at the centre: %+v", groups)
	}
}

// The guide's commands and files give folders that pass `config check`.
func TestFoldersOfTheSitesGuideAreValid(t *testing.T) {
	c := &recipeCluster{t: t, dir: t.TempDir()}
	expect.NoError(t, os.Symlink(harness.Binary(t), filepath.Join(c.dir, "highlander")))
	c.write("web.yml", blockAfterMark(t, sitesPage, "central-web"))
	c.write("highlander.yml", blockAfterMark(t, sitesPage, "central"))
	c.run(blockAfterMark(t, sitesPage, "central-init") + "highlander config check n3/highlander.yml")

	c.run("mkdir east && cp web/ca.crt east/web-ca.crt && echo secret >east/east.1.password")
	c.write("east/highlander.yml", blockAfterMark(t, sitesPage, "site"))
	c.run("cd east\n" + blockAfterMark(t, threeNodesPage, "init") + "highlander config check n3/highlander.yml")
}

// The centre shows what the guide says when a site loses its witness. The report survives an election and a restart.
func TestCentreShowsASiteWithoutItsWitness(t *testing.T) {
	t.Parallel()
	c := startCentre(t, 3)
	site := harness.NewCluster(t, 3)
	witness := site.Nodes[2]
	witness.Set("node", "witness", true)
	for _, n := range site.Nodes {
		configure(t, n, c.siteDestination("east", c.Followers()[0].Web))
	}
	site.Start().WaitReady()
	server := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "a", Labels: map[string]string{"cluster": "east", "__replica__": "a"}, WriteURL: site.Nodes[0].WriteURL(),
		Targets: []string{harness.StartExporter(t, 20).Address},
	})
	awaitProblems := func(want float64) {
		c.WaitMetrics(fmt.Sprint(want, " nodes of east to be down"), func(m harness.Metrics) error {
			down, up := m.Sum("highlander_site_problem", "group", "east", "kind", "node_down"), m.Sum("highlander_site_nodes_up")
			return expect.ErrorUnless(down == want && up == 3-want, "%v are down, and %v up", down, up)
		})
	}
	awaitProblems(0)
	witness.Kill()
	awaitProblems(1)
	c.Leader().Must("status", "--check")
	c.MakeLeader(c.Node("n1"))

	s := newTranscript(t, sitesPage)
	s.hideVersion()
	for i, n := range c.Nodes {
		s.means(fmt.Sprintf("10.0.0.%d:6746", i+1), n.ClusterAddr)
	}
	s.await(func(args ...string) harness.Result {
		result := c.Node("n1").Command(args...)
		if !strings.Contains(result.Stdout, "covers an outage") || !strings.Contains(result.Stdout, "none     covers") {
			result.Code = 1 // the rates are not known yet, so -update must wait too
		}
		return result
	})

	witness.Start()
	awaitProblems(0)
	witness.Kill()
	awaitProblems(1)
	server.Stop()
	site.Kill()
	c.MakeLeader(c.Followers()[0])
	awaitProblems(1)
	for _, n := range c.Nodes {
		expect.Eventually(t, n.ID+" to save the report", func() error {
			saved, err := os.ReadFile(filepath.Join(n.Dir, "sites.json"))
			return errors.Join(err, expect.ErrorUnless(strings.Contains(string(saved), "node_down"), "%s", saved))
		})
	}
	c.Kill()
	c.Start().WaitReady()
	awaitProblems(1)
}

// With the guide's load balancer, a site keeps delivering while any one central node is dead.
func TestSiteWritesThroughTheLoadBalancer(t *testing.T) {
	c := startCentre(t, 3)
	address := harness.Address(harness.FreePort())
	addresses := []string{"bind :6745", "bind " + address}
	for i, n := range c.Nodes {
		addresses = append(addresses, fmt.Sprintf("10.0.0.%d:6745", i+1), n.Web)
	}
	file := c.writeFile("haproxy.cfg", c.block("central-haproxy", addresses...))
	harness.Start(t, "haproxy", harness.Debian(t, "haproxy", "haproxy"), "-db", "-f", file)
	site := c.newSite("east", c.Nodes[0])
	configure(t, site.node, replaceTexts(t, site.config, site.link.Address(), address))
	site.start()
	for _, n := range c.Nodes {
		n.Kill()
		site.awaitStored("http://"+c.storage.Web, time.Now())
		n.Start().WaitReady()
	}
}

// startStorageWithPassword returns the address of a storage that requires the guide's user, and its URL without a password.
func startStorageWithPassword(t *testing.T, password string) (address, directURL string) {
	storage := harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "7d"})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: storage.Web})
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, given, _ := r.BasicAuth(); user != "east" || given != password {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(gateway.Close)
	return gateway.Listener.Addr().String(), "http://" + storage.Web
}

// asOnThePagesLink rewrites what depends on the kind of outage: the page's link drops packets, and the test's link resets
// each connection. It also leaves one day in the history of a test that runs at midnight.
func asOnThePagesLink(run runner) runner {
	const cause = "no response on any connection for more than 15s"
	return func(args ...string) harness.Result {
		result := run(args...)
		for pattern, replacement := range map[string]string{
			`(?s)failing: .*?\(since`:        "failing: " + cause + " (since",
			`(CAUSE\n(?:\S+ +){3}).*`:        "${1}" + cause,
			`requests(\s+interrupted)`:       "request$1",
			`(?m)(^[\d-]{10} +\S+B .*\n){2}`: "$1",
		} {
			result.Stdout = regexp.MustCompile(pattern).ReplaceAllString(result.Stdout, replacement)
		}
		return result
	}
}

// A site with the guide's files on a single node loses no scrape while its link is down, and prints what the page shows.
func TestSingleSiteGoesThroughAnOutage(t *testing.T) {
	t.Parallel()
	gateway, storageURL := startStorageWithPassword(t, "secret")
	site := newRemoteSite(t, "east", 20, badlink.Start(t, gateway, badlink.Options{BytesPerSecond: 250_000}))
	configure(t, site.node, replaceTexts(t, site.baseFile("http://"+site.link.Address()), "25GiB", "1GiB",
		"compression: zstd", "out_of_order_time_window: 7d", "batch_send_deadline: 2m", ""))
	s := newTranscript(t, sitesReference)
	s.hideVersion()
	s.means("127.0.0.1:6746", site.node.ClusterAddr)
	s.means("https://metrics.example", "http://"+site.link.Address())
	s.means("10.0.0.1:9090", site.a.web)
	s.means("10.0.0.2:9090", site.b.web)

	site.node.Start().WaitReady()
	site.a.start()
	site.WaitCurrent("east", "a")
	site.b.start()
	site.WaitGroup("east", "to have both servers", func(g harness.Group) bool { return len(g.Sources) == 2 })
	began := time.Now()
	site.awaitStored(storageURL, began)
	s.await(site.node.Command)

	site.link.Down()
	s.await(asOnThePagesLink(site.node.Command))
	site.link.Up()
	end := time.Now()
	site.awaitStored(storageURL, end.Add(10*time.Second))
	s.await(asOnThePagesLink(site.node.Command))
	s.means("--since 10m", "--since "+utc(began)+" --until "+utc(end))
	s.await(site.node.Command)
}
