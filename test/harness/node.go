package harness

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
)

// Map is a section of a YAML configuration file.
type Map = map[string]any

// Node is one highlander node: a configuration, a data directory and, while it runs, a process.
type Node struct {
	ID          string
	Dir         string // data directory
	Web         string // address of the web port
	ClusterAddr string
	// Config is the node's configuration. Start and Reload write it to the file, so tests change it before they call them.
	Config Map
	// Args are additional arguments for `highlander run`.
	Args []string
	// Program is the path of another highlander binary, for instance of an older release. Empty: the binary under test.
	Program string
	// Prefix is a command that starts the binary, for instance in a network namespace. It must not fork.
	Prefix []string
	// Seams are switched on in the build for tests, which runs instead of the shipped binary. An empty list runs that build as well; nil
	// runs the shipped binary.
	Seams []string
	// Client sends requests to the web port, for instance from a network namespace. nil: the usual client.
	Client *http.Client

	t       testing.TB
	home    string
	Process *Process // the process of the last Start; nil before the first one
}

// NewNode prepares a single node without a cluster. It does not start the node.
func NewNode(t testing.TB, id string, destinations ...Map) *Node {
	home := t.TempDir()
	n := &Node{
		ID: id, Dir: filepath.Join(home, "data"), home: home, t: t,
		Web: Address(FreePort()), ClusterAddr: Address(FreePort()),
	}
	n.Config = Map{
		"node":    Map{"id": id},
		"storage": Map{"path": n.Dir},
		"web":     Map{"listen_address": n.Web, "enable_lifecycle": true},
		"cluster": Map{"bind_address": n.ClusterAddr},
	}
	n.SetDestinations(destinations...)
	return n
}

// DestinationAt returns the configuration of a destination with short pauses between attempts.
func DestinationAt(name, url string) Map {
	return Map{
		"name": name, "url": url, "remote_timeout": "5s",
		"queue_config": Map{"min_backoff": "30ms", "max_backoff": "500ms"},
	}
}

// SetDestinations replaces remote_write in the node's configuration.
func (n *Node) SetDestinations(destinations ...Map) {
	n.Config["remote_write"] = destinations
}

// Set sets a key of a section, for instance Set("sources", "failover_timeout", "2s").
func (n *Node) Set(section, key string, value any) {
	m, ok := n.Config[section].(Map)
	if !ok {
		m = Map{}
		n.Config[section] = m
	}
	m[key] = value
}

// ConfigFile is the path of the node's configuration file.
func (n *Node) ConfigFile() string { return filepath.Join(n.home, "highlander.yml") }

// WriteConfig writes the configuration file.
func (n *Node) WriteConfig() { writeYAML(n.t, n.ConfigFile(), n.Config) }

func writeYAML(t testing.TB, file string, config Map) {
	t.Helper()
	data, err := yaml.Marshal(config)
	expect.NoError(t, errors.Join(err, os.WriteFile(file, data, 0o644)))
}

// Start writes the configuration and starts the process, without waiting for it.
func (n *Node) Start() *Node {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("BUG: node %s runs already", n.ID)
	}
	n.WriteConfig()
	args := append([]string{"run", "--config.file", n.ConfigFile()}, n.Args...)
	binary, env := n.binary()
	command := slices.Concat(n.Prefix, []string{binary}, args)
	n.Process = StartEnv(n.t, n.ID, env, command[0], command[1:]...)
	return n
}

func (n *Node) binary() (path string, env []string) {
	if n.Program != "" {
		return n.Program, nil
	}
	if n.Seams == nil {
		return Binary(n.t), nil
	}
	return SeamsBinary(n.t), []string{"HIGHLANDER_SEAMS=" + strings.Join(n.Seams, ",")}
}

// Running says whether the node's process runs.
func (n *Node) Running() bool { return n.Process != nil && n.Process.Running() }

// Kill ends the node with SIGKILL.
func (n *Node) Kill() { n.Process.Kill() }

// Stop ends the node with SIGTERM, and requires exit status 0.
func (n *Node) Stop() {
	n.t.Helper()
	_ = n.Process.Signal(syscall.SIGTERM)
	code, err := n.Process.WaitExit(expect.Patience)
	if err != nil || code != 0 {
		n.t.Fatalf("node %s: SIGTERM: exit status %d, %v; want 0", n.ID, code, err)
	}
}

// Pause stops the node's process with SIGSTOP, until Resume.
func (n *Node) Pause() { _ = n.Process.Signal(syscall.SIGSTOP) }

// Resume lets the node's process go on after Pause.
func (n *Node) Resume() { _ = n.Process.Signal(syscall.SIGCONT) }

// Wipe deletes the node's data directory. The node must not run.
func (n *Node) Wipe() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("BUG: node %s still runs", n.ID)
	}
	expect.NoError(n.t, os.RemoveAll(n.Dir))
}

// Segments returns the paths of the node's log segments, oldest first.
func (n *Node) Segments() []string {
	n.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		n.t.Fatalf("segments of %s: %v, %v", n.ID, files, err)
	}
	slices.Sort(files)
	return files
}

// WaitEnd waits until the node has ended by itself with status 1. It requires that the node's output has these texts and no panic.
func (n *Node) WaitEnd(why ...string) {
	n.t.Helper()
	code, err := n.Process.WaitExit(expect.Patience)
	if err != nil || code != 1 {
		n.t.Fatalf("node %s: status %d, %v; want 1\n%s", n.ID, code, err, n.Process.Output())
	}
	for _, want := range why {
		if !strings.Contains(n.Process.Output(), want) {
			n.t.Errorf("node %s ended without a word of %q:\n%s", n.ID, want, n.Process.Output())
		}
	}
	if strings.Contains(n.Process.Output(), "panic") || strings.Contains(n.Process.Output(), "goroutine ") {
		n.t.Errorf("node %s crashed:\n%s", n.ID, n.Process.Output())
	}
}

// URL returns the URL of a path on the node's web port.
func (n *Node) URL(path string) string { return "http://" + n.Web + path }

// WriteURL returns the URL to which sources write.
func (n *Node) WriteURL() string { return n.URL("/api/v1/write") }

var webClient = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func (n *Node) client() *http.Client { return cmp.Or(n.Client, webClient) }

// Get reads a page of the node's web port.
func (n *Node) Get(path string) (status int, body string, err error) {
	return readAnswer(n.client().Get(n.URL(path)))
}

func readAnswer(resp *http.Response, err error) (status int, body string, _ error) {
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(data), err
}

// getPage returns the body of a page, or an error if the status of the answer is not 200.
func (n *Node) getPage(path string) (string, error) {
	code, body, err := n.Get(path)
	return body, errors.Join(err, expect.ErrorUnless(err != nil || code == http.StatusOK, "node %s: %s answers %d: %s", n.ID, path, code, body))
}

// Post sends a POST request to the node's web port.
func (n *Node) Post(path, contentType string, body []byte) (status int, answer string, err error) {
	return readAnswer(n.client().Post(n.URL(path), contentType, bytes.NewReader(body)))
}

// Status reads the node's status document.
func (n *Node) Status() (s Status, err error) {
	body, err := n.getPage("/api/v1/status")
	if err == nil {
		err = json.Unmarshal([]byte(body), &s)
	}
	return s, err
}

// Destination returns the state of a destination as this node shows it.
func (n *Node) Destination(name string) (Destination, error) {
	s, err := n.Status()
	if err != nil {
		return Destination{}, err
	}
	d, ok := s.Destination(name)
	return d, expect.ErrorUnless(ok, "node %s knows no destination %s", n.ID, name)
}

// WaitMetric waits until the function accepts the value of a metric, and returns the value.
func (n *Node) WaitMetric(series string, is func(float64) bool) (value float64) {
	expect.Eventually(n.t, series+" of "+n.ID, func() (err error) {
		value, err = n.Metric(series)
		return errors.Join(err, expect.ErrorUnless(is(value), "it is %v", value))
	})
	return value
}

// Ready returns nil if the node is ready, or else an error with the reason.
func (n *Node) Ready() error {
	if !n.Process.Running() {
		return fmt.Errorf("node %s has ended", n.ID)
	}
	_, err := n.getPage("/-/ready")
	return err
}

// WaitReady waits until the node is ready. It fails the test at once if the process ends.
func (n *Node) WaitReady() *Node {
	n.waitWhileRunning("ready", n.Ready)
	return n
}

// WaitUp waits until the node answers /-/healthy. A node without a majority does so too, although it is not ready.
func (n *Node) WaitUp() *Node {
	n.waitWhileRunning("healthy", func() error {
		_, err := n.getPage("/-/healthy")
		return err
	})
	return n
}

// waitWhileRunning waits until check returns nil. It fails the test at once if the node's process ends.
func (n *Node) waitWhileRunning(what string, check func() error) {
	n.t.Helper()
	expect.Eventually(n.t, "node "+n.ID+" "+what, func() error {
		if !n.Process.Running() {
			code, _ := n.Process.WaitExit(time.Second)
			n.t.Fatalf("node %s ended with status %d while it was to become %s", n.ID, code, what)
		}
		return check()
	})
}

// Result is the exit status and the output of a command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Run runs the highlander binary with these arguments, and returns its exit status and output.
func Run(t testing.TB, args ...string) Result {
	t.Helper()
	binary := Binary(t) // may have to be built first, which takes longer than a command may
	ctx, cancel := context.WithTimeout(context.Background(), expect.Patience)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.Env = environment("HIGHLANDER_YES=true")
	err := cmd.Run()
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) {
		t.Fatalf("highlander %v: %v", args, err)
	}
	return Result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// MustRun runs the highlander binary with these arguments, requires exit status 0, and returns its standard output.
func MustRun(t testing.TB, args ...string) string {
	t.Helper()
	r := Run(t, args...)
	if r.Code != 0 {
		t.Fatalf("highlander %v: exit status %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// Command runs an admin command on this node.
func (n *Node) Command(args ...string) Result {
	return Run(n.t, append(args, "--storage.path", n.Dir)...)
}

// electionMessages are in the errors of commands that failed because of an election, which may happen at any time.
var electionMessages = []string{"the cluster has no leader", "not possible at the moment", "this node is not the leader", "outcome unknown", "hand leadership over"}

// CommandAfterElection runs an admin command on this node, again if it fails because of an election.
func (n *Node) CommandAfterElection(args ...string) (r Result) {
	_ = expect.Poll(expect.Patience, func() error {
		r = n.Command(args...)
		says := func(text string) bool { return strings.Contains(r.Stderr, text) }
		if r.Code != 0 && slices.ContainsFunc(electionMessages, says) {
			return errors.New(r.Stderr)
		}
		return nil
	})
	return r
}

// Must runs an admin command on this node, again if it fails because of an election. It requires exit status 0, and returns the standard
// output.
func (n *Node) Must(args ...string) string {
	n.t.Helper()
	r := n.CommandAfterElection(args...)
	if r.Code != 0 {
		n.t.Fatalf("highlander %v: exit status %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// Admin sends a command to the node's admin socket, as the command line does. Unlike Command, it returns the HTTP status, and waits only
// until ctx ends.
func (n *Node) Admin(ctx context.Context, path string, command any) (status int, answer string, err error) {
	text, err := json.Marshal(command)
	if err != nil {
		return 0, "", err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+path, bytes.NewReader(text))
	if err != nil {
		return 0, "", err
	}
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(n.Dir, "admin.sock"))
		},
	}}
	return readAnswer(client.Do(request))
}

// TryLead returns nil if the node leads. Otherwise it asks the cluster to make the node the leader, and returns an error with the answer.
func (n *Node) TryLead() error {
	s, err := n.Status()
	if err != nil || s.Node.Role == "leader" {
		return err
	}
	answer := n.Command("cluster", "transfer-leadership", n.ID)
	return fmt.Errorf("%s was %s; transfer-leadership: status %d, %s", n.ID, s.Node.Role, answer.Code, answer.Stderr)
}

// Reload writes the configuration file and reloads it with POST /-/reload.
func (n *Node) Reload() {
	n.t.Helper()
	n.WriteConfig()
	code, body, err := n.Post("/-/reload", "", nil)
	if err != nil || code != http.StatusOK {
		n.t.Fatalf("node %s: reload answers %d %s, %v", n.ID, code, body, err)
	}
}

// ReloadBySignal writes the configuration file and sends SIGHUP. It does not wait until the node has read the file.
func (n *Node) ReloadBySignal() {
	n.t.Helper()
	n.WriteConfig()
	expect.NoError(n.t, n.Process.Signal(syscall.SIGHUP))
}
