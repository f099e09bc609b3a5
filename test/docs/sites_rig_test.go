package docs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// This file builds the setup of sitesPage from the page's own blocks. It changes only addresses, paths, passwords and
// durations.

const (
	sitesPage        = "docs/guide/remote-site.md"
	sitesReference   = "docs/remote-site.md"
	recognizesCentre = "lts is another highlander, and accepts requests"
	scrapeSeconds    = 2
)

// centre is the central cluster with its storage.
type centre struct {
	*harness.Cluster
	t         *testing.T
	dir       string // stands for /etc/highlander and /etc/prometheus
	storage   *harness.Prometheus
	toStorage *badlink.Link // carries writes, but no queries
	transport *http.Transport
}

func startCentre(t *testing.T, nodes int) *centre {
	c := &centre{Cluster: harness.NewCluster(t, nodes), t: t, dir: t.TempDir()}
	c.storage = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "7d"})
	c.toStorage = badlink.Start(t, c.storage.Web, badlink.Options{BytesPerSecond: 10_000_000})
	for line := range strings.Lines(c.block("central-init", "--dir web", "--dir "+c.dir, "--host", "--host 127.0.0.1 --host")) {
		if strings.HasPrefix(line, "highlander tls") {
			harness.MustRun(t, strings.Fields(line)[1:]...)
		}
	}
	ca := expect.Value(os.ReadFile(filepath.Join(c.dir, "ca.crt")))
	c.writeFile("web-ca.crt", string(ca))
	c.transport = &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}}
	c.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca)
	c.setUsers("east.1", "west.1")
	for _, n := range c.Nodes {
		n.Client = &http.Client{Transport: c, Timeout: expect.Patience}
		configure(t, n, c.sharedSettings())
	}
	c.Start().WaitReady()
	return c
}

func (c *centre) sharedSettings() string {
	return c.block("central", "web.yml", c.dir+"/web.yml", "https://metrics.example", "http://"+c.toStorage.Address())
}

// RoundTrip sends the harness' requests as the user monitor.
func (c *centre) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.SetBasicAuth("monitor", "secret of monitor")
	return c.transport.RoundTrip(r)
}

func (c *centre) block(mark string, replacements ...string) string {
	return replaceTexts(c.t, blockAfterMark(c.t, sitesPage, mark), replacements...)
}

func (c *centre) writeFile(name, text string) (path string) {
	path = filepath.Join(c.dir, name)
	expect.NoError(c.t, os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path))
	return path
}

// setUsers writes web.yml, and a password file for each user.
func (c *centre) setUsers(users ...string) {
	web := strings.SplitAfter(c.block("central-web", "web/", ""), "basic_auth_users:\n")[0]
	for _, user := range append(users, "monitor") {
		password := "secret of " + user
		c.writeFile(user+".password", password)
		web += fmt.Sprintf("  %s: %s\n", user, expect.Value(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
	}
	c.writeFile("web.yml", web)
}

// configure adds the keys of a YAML text to a node's configuration.
func configure(t *testing.T, n *harness.Node, text string) {
	var file harness.Map
	expect.NoError(t, yaml.Unmarshal([]byte(text), &file))
	for name, section := range file {
		keys, isMap := section.(harness.Map)
		if !isMap {
			n.Config[name] = section
		}
		for key, value := range keys {
			n.Set(name, key, value)
		}
	}
}

// guideServer is a Prometheus server with a configuration from the page.
type guideServer struct {
	*harness.Process
	t                     *testing.T
	name, web, file, data string
}

func newGuideServer(t *testing.T, name, config string) *guideServer {
	file := writeTempFile(t, name+".yml", config)
	return &guideServer{t: t, name: name, web: harness.Address(harness.FreePort()), file: file, data: t.TempDir()}
}

func (s *guideServer) start() {
	s.Process = harness.StartServer(s.t, s.name, "http://"+s.web+"/-/ready", nil, harness.Debian(s.t, "prometheus", "prometheus"),
		"--config.file="+s.file, "--storage.tsdb.path="+s.data, "--web.listen-address="+s.web)
}

// startMonitor starts the Prometheus that evaluates the alerts, and returns its URL.
func (c *centre) startMonitor() string {
	c.writeFile("alerts.yml", replaceTexts(c.t, readPage(c.t, "docs/alerts.yml"), "for: 5m", "for: 10s"))
	s := newGuideServer(c.t, "monitor", "global: {scrape_interval: 5s, evaluation_interval: 5s}\n"+
		c.block("central-prometheus", "/etc/prometheus", c.dir, "/usr/share/highlander", c.dir,
			"10.0.0.1:6745, 10.0.0.2:6745, 10.0.0.3:6745", strings.Join(c.WebAddresses(), ", ")))
	s.start()
	return "http://" + s.web
}

// remoteSite is a pair of Prometheus servers with their node.
type remoteSite struct {
	*harness.Cluster
	name, config string
	node         *harness.Node
	link         *badlink.Link
	a, b         *guideServer
}

// newRemoteSite prepares the servers of a site, and a node without a destination.
func newRemoteSite(t *testing.T, name string, series int, link *badlink.Link) *remoteSite {
	s := &remoteSite{name: name, node: harness.NewNode(t, name), link: link}
	s.Cluster = harness.ClusterOf(t, s.node)
	scrapes := fmt.Sprintf("scrape_configs: [{job_name: clock, scrape_interval: %ds, static_configs: [{targets: [%q]}]}]\n",
		scrapeSeconds, harness.StartExporter(t, series).Address)
	head, _, _ := strings.Cut(blockAfterMark(t, threeNodesPage, "prometheus"), "    basic_auth")
	newServer := func(source string) *guideServer {
		return newGuideServer(t, name+"-"+source, scrapes+replaceTexts(t, head,
			"127.0.0.1:6747", s.node.Web, "east", name, "source=a", "source="+source))
	}
	s.a = newServer("a")
	s.b = newServer("b")
	return s
}

// baseFile returns the highlander.yml of threeNodesPage for this site, without automatic runs of verify and refill.
func (s *remoteSite) baseFile(storageURL string) string {
	t := s.a.t
	password := []string{"lts.password", writeTempFile(t, "lts.password", "secret\n")}
	query := writeTempFile(t, "query.yml", replaceTexts(t, blockAfterMark(t, threeNodesPage, "query"), password...))
	file, _, _ := strings.Cut(blockAfterMark(t, threeNodesPage, "base"), "  every:")
	return replaceTexts(t, file, append(password, "query.yml", query, "https://metrics.example", storageURL,
		"10.0.0.1:9090", s.a.web, "10.0.0.2:9090", s.b.web)...)
}

// newSite prepares a site that writes to one central node. It starts no process.
func (c *centre) newSite(name string, to *harness.Node) *remoteSite {
	return c.newSiteWith(name, to, 20, badlink.Options{BytesPerSecond: 250_000})
}

func (c *centre) newSiteWith(name string, to *harness.Node, series int, o badlink.Options) *remoteSite {
	s := newRemoteSite(c.t, name, series, badlink.Start(c.t, to.Web, o))
	_, verify, _ := strings.Cut(s.baseFile("http://"+c.storage.Web), "\nverify:")
	s.config = c.siteDestination(name, s.link.Address()) + "verify:" + verify
	configure(c.t, s.node, s.config)
	return s
}

// siteDestination returns the page's remote_write for a site that reaches the centre at an address.
func (c *centre) siteDestination(name, address string) string {
	return c.block("site", "east", name, "_file: ", "_file: "+c.dir+"/", "central.example:6745", address, "deadline: 2m", "deadline: 4s")
}

func (s *remoteSite) start() *remoteSite {
	s.node.Start().WaitReady()
	s.a.start()
	s.b.start()
	return s
}

// run runs a command at the site, and returns its output whatever its exit status.
func (s *remoteSite) run(args ...string) string {
	out, err := s.node.OwnCommand(args...)
	s.T.Logf("%s: highlander %s: %v\n%s", s.name, strings.Join(args, " "), err, out)
	return out
}

// expectSays checks for a text, regardless of how the output is wrapped.
func expectSays(t *testing.T, output, want string) {
	t.Helper()
	if !strings.Contains(strings.Join(strings.Fields(output), " "), want) {
		t.Errorf("expected %q in:\n%s", want, output)
	}
}
