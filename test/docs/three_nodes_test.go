package docs

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	threeNodesPage = "docs/guide/three-nodes.md"
	// siteHosts replaces 10.0.0. on that page. The addresses are this test's own, so the default ports are free.
	siteHosts = "127.27.2."
)

// remoteShell lets the page's commands treat the directory machines/HOST as a machine. The test does systemd's work.
// Nodes on loopback addresses keep their data in the workstation's folders.
const remoteShell = `
scp() {
	shift; all="$*"; to="machines/${all##* }"
	mkdir -p "${to%:}/etc/highlander"
	tar --exclude data -cf - ${all% *} | tar -xf - -C "${to%:}"
}
ssh() { (cd "machines/$1"; export HIGHLANDER_STORAGE_PATH="../../n${1##*.}/data"; shift; eval "$*"); }
sudo() { "$@"; }
systemctl() { :; }
`

// threeNodes is the site of threeNodesPage.
type threeNodes struct {
	t       *testing.T
	dir     string // the workstation's
	nodes   map[int]*harness.Process
	proxies []*harness.Process
	servers []*guideServer
}

func (s *threeNodes) block(mark string) string { return blockAfterMark(s.t, threeNodesPage, mark) }

func (s *threeNodes) etc(machine int) string {
	return filepath.Join(s.dir, "machines", fmt.Sprint(siteHosts, machine), "etc")
}

// run runs a script of the page on the workstation.
func (s *threeNodes) run(script string) string {
	s.t.Helper()
	script = strings.NewReplacer("10.0.0.", siteHosts, "/etc/", "etc/", "-g highlander", "", "-g prometheus", "").Replace(script)
	shell := exec.CommandContext(s.t.Context(), "sh", "-ec", remoteShell+script)
	shell.Dir, shell.Env = s.dir, []string{"PATH=" + s.dir + ":" + os.Getenv("PATH")}
	out, err := shell.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (s *threeNodes) onFirstNode(args ...string) harness.Result {
	return harness.Run(s.t, append(args, "--storage.path", filepath.Join(s.dir, "n1", "data"))...)
}

func (s *threeNodes) startNode(i int) {
	s.nodes[i] = harness.Start(s.t, fmt.Sprint("n", i), harness.Binary(s.t), "run",
		"--config.file", filepath.Join(s.etc(i), "highlander", "highlander.yml"))
}

// installProxies runs the loop for the Prometheus machines, and starts each HAProxy with the installed file.
func (s *threeNodes) installProxies() {
	s.run(s.block("proxies"))
	for _, proxy := range s.proxies {
		proxy.Kill()
	}
	s.proxies = nil
	for i := 1; i <= 2; i++ {
		installed := string(expect.Value(os.ReadFile(filepath.Join(s.etc(i), "highlander-haproxy", "haproxy.cfg"))))
		host := fmt.Sprint(siteHosts, i)
		s.proxies = append(s.proxies, harness.StartServer(s.t, "haproxy", "http://"+host+":6747/-/ready", nil,
			harness.Debian(s.t, "haproxy", "haproxy"), "-db", "-f",
			writeTempFile(s.t, "haproxy.cfg", replaceTexts(s.t, installed, "127.0.0.1:674", host+":674"))))
	}
}

// awaitScraped waits until the storage has new samples from exactly these nodes.
func (s *threeNodes) awaitScraped(storageURL string, nodes ...int) {
	query := fmt.Sprintf(`timestamp(up{job="highlander",cluster="east"}) > %d and up == 1`, time.Now().Unix()+1)
	expect.Eventually(s.t, fmt.Sprint("the metrics of nodes ", nodes), func() error {
		body, err := harness.Get(storageURL + "/api/v1/query?query=" + url.QueryEscape(query))
		hasAll := err == nil && strings.Count(body, `"instance"`) == len(nodes)
		for _, i := range nodes {
			hasAll = hasAll && strings.Contains(body, fmt.Sprint(siteHosts, i, ":6745"))
		}
		return expect.ErrorUnless(hasAll, "%v %s", err, body)
	})
}

// The page's files and commands start a site with TLS and logins, change it, and add and remove a node.
func TestThreeNodesAtASite(t *testing.T) {
	t.Parallel()
	s := &threeNodes{t: t, dir: t.TempDir(), nodes: map[int]*harness.Process{}}
	expect.NoError(t, os.Symlink(harness.Binary(t), filepath.Join(s.dir, "highlander")))
	write := func(name, text string) {
		expect.NoError(t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
	}
	for i, source := range []string{"a", "b"} {
		s.servers = append(s.servers, newGuideServer(t, source, replaceTexts(t, s.block("prometheus"), "15s", "2s",
			"127.0.0.1", fmt.Sprint(siteHosts, i+1), "source=a", "source="+source, "/etc/", s.etc(i+1)+"/",
			"prometheus.1.password}\n", "prometheus.1.password}\n"+soon, "'alertmanager.example:9093'", "",
			"/usr/share/highlander", repositoryPath("docs"))))
	}
	gateway, storageURL := startStorageWithPassword(t, "secret")
	addresses := []string{
		"https://metrics.example", "http://" + gateway, "10.0.0.1:9090", s.servers[0].web, "10.0.0.2:9090", s.servers[1].web,
	}
	base := replaceTexts(t, s.block("base"), append(addresses,
		"compression: zstd", "out_of_order_time_window: 7d", "deadline: 2m", "deadline: 1s", "25GiB", "1GiB")...)
	write("highlander.yml", base)
	write("query.yml", s.block("query"))
	write("lts.password", "secret\n")

	s.run(s.block("init") + s.block("start"))
	for i := 1; i <= 3; i++ {
		s.startNode(i)
	}
	s.installProxies()
	for _, server := range s.servers {
		server.start()
	}
	s.awaitScraped(storageURL, 1, 2, 3)
	began := time.Now()
	expect.Eventually(t, "a status without problems", func() error {
		result := s.onFirstNode("status", "--check")
		return expect.ErrorUnless(result.Code == 0, "%+v", result)
	})
	expectSays(t, s.run(s.block("doctor")), "lts accepts samples")
	expectSays(t, s.run(s.block("status")), "east")
	awaitStatus(t, "http://"+siteHosts+"1:6747/api/v1/write", http.StatusUnauthorized)

	write("highlander.yml", replaceTexts(t, base, "1500kbit", "3Mbit"))
	expect.Equal(t, "changed nodes", strings.Count(s.run(s.block("roll-out")), "The changes are in effect"), 3)

	s.run(s.block("add") + replaceTexts(t, s.block("start"), "in 1 2 3", "in 4"))
	s.startNode(4)
	expect.Eventually(t, "n4 to follow", func() error {
		out := s.onFirstNode("cluster", "status").Stdout
		return expect.ErrorUnless(strings.Count(out, "follower") == 3, "%s", out)
	})
	expectSays(t, s.run(replaceTexts(t, s.block("status"), "10.0.0.1", "10.0.0.4")), "on n4")
	s.run(s.block("remove") + replaceTexts(t, s.block("roll-out"), "in 1 2 3", "in 1 2 4"))
	_ = s.nodes[3].Signal(syscall.SIGTERM) // it may have exited already
	s.installProxies()
	s.awaitScraped(storageURL, 1, 2, 4)

	shown := newTranscript(t, threeNodesPage)
	for pair := range slices.Chunk(addresses, 2) {
		shown.means(pair[0], pair[1])
	}
	shown.means("--since 12m", "--since "+utc(began)+" --until "+utc(time.Now()))
	shown.await(func(args ...string) harness.Result {
		result := s.onFirstNode(args...)
		// The servers notice at different moments that n3 is gone, which the page's run does not include.
		result.Stdout = regexp.MustCompile(`(?s)Differences that are not errors.*?\n\n`).ReplaceAllString(result.Stdout, "")
		return result
	})
}

// The page's prometheus.yml has each line that `cluster init` prints for it.
func TestPageHasThePrintedConfigurationOfPrometheus(t *testing.T) {
	said := harness.MustRun(t, "cluster", "init", "n1=10.0.0.1", "--secure", "--dir", t.TempDir())
	_, printed, _ := strings.Cut(said, "highlander_source=b:\n")
	printed, _, _ = strings.Cut(replaceTexts(t, printed, "prod", "east"), "\n\n")
	for line := range strings.Lines(printed) {
		expectSays(t, blockAfterMark(t, threeNodesPage, "prometheus"), strings.TrimSpace(line))
	}
}

func TestSilentSiteAlert(t *testing.T) {
	rules := writeTempFile(t, "rules.yml", blockAfterMark(t, threeNodesPage, "silent"))
	test := writeTempFile(t, "test.yml", `rule_files: [`+rules+`]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="highlander", cluster="east", instance="n1"}', values: 1x10}
      - {series: 'up{job="highlander", cluster="west", instance="n1"}', values: 1x10}
      - {series: 'up{job="highlander", cluster="west", instance="n2"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 24m, alertname: SiteSilent}
      - {eval_time: 27m, alertname: SiteSilent, exp_alerts: [{exp_labels: {cluster: east}}]}
`)
	if out, err := exec.Command(harness.Debian(t, "promtool", "prometheus"), "test", "rules", test).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
