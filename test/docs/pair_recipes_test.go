package docs

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	clustersReference = "docs/clusters.md"
	sourcesGuide      = "docs/guide/sources.md"
)

// recipeCluster is a cluster from `cluster init`, with HAProxy in front of it and a Prometheus server as its storage.
// Its addresses are this test's own, so the default ports are free.
type recipeCluster struct {
	t       *testing.T
	dir     string // the workstation's directory, in which the nodes run too
	nodes   map[string]*harness.Process
	proxy   *harness.Process
	storage *harness.Prometheus
	target  string
}

const recipeHosts = "127.27.3."

// try runs a script of the guide in the workstation's directory. Admin commands go to n1.
func (c *recipeCluster) try(script string) (string, error) {
	script = strings.NewReplacer("10.0.0.", recipeHosts, "sudo ", "").Replace(script)
	shell := exec.CommandContext(c.t.Context(), "sh", "-ec", script)
	shell.Dir = c.dir
	shell.Env = []string{"PATH=" + c.dir + ":" + os.Getenv("PATH"), "HIGHLANDER_STORAGE_PATH=n1/data"}
	out, err := shell.CombinedOutput()
	return string(out), expect.ErrorUnless(err == nil, "%s: %v\n%s", script, err, out)
}

func (c *recipeCluster) run(script string) string {
	c.t.Helper()
	out, err := c.try(script)
	expect.NoError(c.t, err)
	return out
}

// await repeats a script until it succeeds, and its output matches a regular expression.
func (c *recipeCluster) await(script, want string) {
	c.t.Helper()
	expect.Eventually(c.t, want+" from "+script, func() error {
		out, err := c.try(script)
		return errors.Join(err, expect.ErrorUnless(regexp.MustCompile(want).MatchString(out), "%s", out))
	})
}

func (c *recipeCluster) read(file string) string {
	return string(expect.Value(os.ReadFile(filepath.Join(c.dir, file))))
}

// write replaces a file atomically, because the nodes reread web.yml on their own.
func (c *recipeCluster) write(file, text string) {
	path := filepath.Join(c.dir, file)
	expect.NoError(c.t, errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)))
}

func (c *recipeCluster) startNode(name string) {
	c.nodes[name] = harness.Start(c.t, name, harness.Binary(c.t), "run", "--storage.max-bytes", "64MiB",
		"--config.file", filepath.Join(c.dir, name, "highlander.yml"))
}

func (c *recipeCluster) startProxy() {
	c.write("installed.cfg", replaceTexts(c.t, c.read("haproxy.cfg"),
		"/etc/highlander-haproxy", c.dir, "127.0.0.1:674", recipeHosts+"9:674"))
	c.proxy = harness.StartServer(c.t, "haproxy", "http://"+recipeHosts+"9:6747/-/ready", nil,
		harness.Debian(c.t, "haproxy", "haproxy"), "-db", "-f", filepath.Join(c.dir, "installed.cfg"))
}

// addUser writes a user's password file, and returns its line for web.yml.
func (c *recipeCluster) addUser(name string) string {
	c.write(name+".password", name+"-secret")
	return fmt.Sprintf("  %s: %s\n", name, expect.Value(bcrypt.GenerateFromPassword([]byte(name+"-secret"), bcrypt.MinCost)))
}

// setVerified rolls out verify.prometheus, and waits until verify finds the storage complete since a time.
func (c *recipeCluster) setVerified(since time.Time, servers ...*recipeServer) {
	var urls []string
	for _, s := range servers {
		urls = append(urls, "http://"+s.web)
	}
	for name := range c.nodes {
		file := name + "/highlander.yml"
		rest, _, _ := strings.Cut(c.read(file), "\nverify:")
		c.write(file, fmt.Sprintf("%s\nverify: {prometheus: [%s], query_url: 'http://%s'}\n", rest, strings.Join(urls, ", "), c.storage.Web))
		c.run("highlander config reload --config.file " + file + " --storage.path " + name + "/data")
	}
	c.await("highlander verify --until 3s --since "+since.UTC().Format(time.RFC3339), `The\s+storage\s+is\s+complete`)
}

// recipeServer is a Prometheus server whose remote_write section changes.
type recipeServer struct {
	*guideServer
	cluster        *recipeCluster
	group, replica string
}

// startServer starts a server that does not write yet.
func (c *recipeCluster) startServer(group, replica string) *recipeServer {
	s := &recipeServer{cluster: c, group: group, replica: replica}
	s.guideServer = newGuideServer(c.t, group+"-"+replica, s.scrapes())
	s.start()
	return s
}

func (s *recipeServer) scrapes() string {
	return fmt.Sprintf("global: {scrape_interval: 1s, external_labels: {cluster: %s}}\n"+
		"scrape_configs: [{job_name: db, static_configs: [{targets: ['%s']}]}]\n", s.group, s.cluster.target)
}

// soon shortens the time for which an entry collects samples.
const soon = "    queue_config: {batch_send_deadline: 200ms}\n"

// entry returns the guide's remote_write entry, with the login of a user unless that is empty.
func (s *recipeServer) entry(user string) string {
	block := replaceTexts(s.t, blockAfterMark(s.t, clustersReference, "web-login"), "   remote_write:\n", "", "     - url", "  - url",
		"       basic_auth", "    basic_auth", "127.0.0.1", recipeHosts+"9", "/etc/prometheus", s.cluster.dir,
		"prod", s.group, "source=a", "source="+s.replica, "prometheus.1", user)
	if user == "" {
		block, _, _ = strings.Cut(block, "    basic_auth")
	}
	return block + soon
}

// writeTo reloads the server with these entries, and waits until all of them have sent samples.
func (s *recipeServer) writeTo(entries ...string) {
	const reloaded = "Completed loading of configuration file"
	before := strings.Count(s.Output(), reloaded)
	expect.NoError(s.t, os.WriteFile(s.file, []byte(s.scrapes()+"remote_write:\n"+strings.Join(entries, "")), 0o644))
	expect.NoError(s.t, s.Signal(syscall.SIGHUP))
	expect.Eventually(s.t, "the reload of "+s.name, func() error {
		return expect.ErrorUnless(strings.Count(s.Output(), reloaded) > before, "%s", s.Output())
	})
	s.awaitSent(len(entries))
}

// awaitSent waits until every entry of the server has delivered a sample from after the call. None may have failed.
func (s *recipeServer) awaitSent(entries int) {
	now := time.Now().Unix()
	sent := regexp.MustCompile(`(?m)^prometheus_remote_storage_queue_highest_sent_timestamp_seconds.* (\S+)$`)
	expect.Eventually(s.t, "new samples from "+s.name, func() error {
		metrics, err := harness.Get("http://" + s.web + "/metrics")
		all := sent.FindAllStringSubmatch(metrics, -1) // an entry has no such metric before its first request
		err = errors.Join(err, expect.ErrorUnless(len(all) == entries, "%d of %d entries have sent", len(all), entries))
		for _, found := range all {
			var at float64
			_, _ = fmt.Sscan(found[1], &at)
			err = errors.Join(err, expect.ErrorUnless(at > float64(now), "%s", found[0]))
		}
		return err
	})
	expect.Equal(s.t, "a dropped request at "+s.name, regexp.MustCompile(`.*non-recoverable.*`).FindString(s.Output()), "")
}

// While the pair prod keeps writing, the cluster gets TLS and logins, a login is rotated, and a second pair comes and goes.
func TestRecipesForSeveralPairs(t *testing.T) {
	t.Parallel()
	c := &recipeCluster{t: t, dir: t.TempDir(), nodes: map[string]*harness.Process{}, target: startConstantTarget(t)}
	c.storage = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage", OutOfOrderWindow: "1h"})
	expect.NoError(t, os.Symlink(harness.Binary(t), filepath.Join(c.dir, "highlander")))
	initLine := "highlander cluster init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --remote-write.url " + c.storage.ReceiveURL()
	c.run(initLine)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.startNode(name)
	}
	prodA, prodB := c.startServer("prod", "a"), c.startServer("prod", "b")
	shopA, shopB := c.startServer("shop", "a"), c.startServer("shop", "b")
	c.startProxy()
	direct := "  - url: " + c.storage.ReceiveURL() + "\n" + soon
	shopA.writeTo(direct)
	prodA.writeTo(prodA.entry(""))
	prodB.writeTo(prodB.entry(""))
	since := time.Now().Add(time.Second)

	t.Log("TLS and logins")
	web, _, _ := strings.Cut(blockAfterMark(t, clustersReference, "web-file"), "  prometheus.1:")
	web += c.addUser("monitor")
	first, second := c.addUser("prometheus.1"), c.addUser("prometheus.2")
	c.write("web.yml", web+first)
	for name := range c.nodes {
		file := name + "/highlander.yml"
		c.write(file, replaceTexts(t, c.read(file), "\nweb:\n", "\n"+blockAfterMark(t, clustersReference, "web-keys")))
	}
	for range 2 { // as a script that runs twice
		expectSays(t, c.run(initLine), "nothing was changed")
		c.run(blockAfterMark(t, clustersReference, "web-certificate") + blockAfterMark(t, clustersReference, "web-folders"))
	}
	prodA.writeTo(prodA.entry("prometheus.1"))
	prodB.writeTo(prodB.entry("prometheus.1"))
	c.proxy.Kill()
	for name, node := range c.nodes {
		c.run("highlander cluster ok-to-stop --wait 1m --storage.path " + name + "/data")
		node.Terminate(t)
		c.startNode(name)
	}
	c.startProxy()
	prodA.awaitSent(1)
	prodB.awaitSent(1)
	c.await(replaceTexts(t, blockAfterMark(t, threeNodesPage, "status"), "for-prometheus/", ""), "prod")
	awaitStatus(t, "http://monitor:monitor-secret@"+recipeHosts+"9:6747/api/v1/write", http.StatusForbidden)

	t.Log("rotate a login")
	setUsers := func(users string) {
		for name := range c.nodes {
			c.write(name+"/web.yml", web+users)
		}
	}
	setUsers(first + second)
	prodA.writeTo(prodA.entry("prometheus.2"))
	prodB.writeTo(prodB.entry("prometheus.2"))
	setUsers(second)
	c.await("! highlander status --url http://prometheus.1:prometheus.1-secret@10.0.0.9:6747", "the password is wrong")

	t.Log("migrate another pair")
	shopA.writeTo(direct, shopA.entry("prometheus.2"))
	c.await(blockAfterMark(t, sourcesGuide, "pin-next"), "is pinned")
	shopB.writeTo(shopB.entry("prometheus.2"))
	shopA.writeTo(shopA.entry("prometheus.2"))
	c.run(blockAfterMark(t, sourcesGuide, "unpin-next"))
	c.await("highlander source list", `shop +a +current.*\n.*shop +b +standby`)
	time.Sleep(4 * time.Second) // verify leaves out the newest samples, and must cover the whole migration
	c.setVerified(since, prodA, prodB, shopA, shopB)

	t.Log("retire a pair")
	c.setVerified(since, prodA, prodB)
	shopB.Terminate(t)
	shopA.Terminate(t)
	retire := blockAfterMark(t, sourcesGuide, "retire")
	c.await(retire, "Source a of group shop is forgotten")
	expect.Equal(t, "sources that a second run does not find", strings.Count(c.run(retire), "Nothing to forget"), 2)
	expect.Equal(t, "shop is listed", strings.Contains(c.run("highlander source list"), "shop"), false)
	c.setVerified(since, prodA, prodB)
	c.await("highlander status --output json", `"problems": \[\]`)
}
