package system

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// shellOutput runs a command line in sh with only this environment.
func shellOutput(t *testing.T, line string, env ...string) string {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", line)
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// The unit's command for a reload needs no program but the shell.
func TestUnitReloadsWithoutProcps(t *testing.T) {
	r := harness.NewRig(t, 1).Start()
	unit := string(expect.Value(os.ReadFile(filepath.Join(harness.Root(), "scripts", "highlander.service"))))
	line := regexp.MustCompile(`(?m)^ExecReload=(/bin/sh .*)$`).FindStringSubmatch(unit)[1]
	n := r.Leader()
	shellOutput(t, strings.ReplaceAll(line, "$$", "$"), "PATH=/nowhere", "MAINPID="+strconv.Itoa(n.Process.PID()))
	n.Process.WaitOutput(t, "configuration reloaded")
}

// A pin to a silent source warns, and the page does not claim that nothing is missing. The command of the warning works
// in a shell, although the group's name looks like a flag.
func TestPinToSilentSourceWarns(t *testing.T) {
	const group = "-rf `it's`"
	r := harness.NewRig(t, 1).Set("sources", "failover_timeout", "1s").Start()
	n := r.Leader()
	write := func(source string) { r.Write(n, url.QueryEscape(group), source, harness.NewPoint("__name__", "m")) }
	write("a")
	write("b")
	expect.Eventually(t, "b is silent", func() error {
		write("a")
		list := n.Must("source", "list")
		return expect.ErrorUnless(regexp.MustCompile(` b +silent`).MatchString(list), "%s", list)
	})
	command := func(words ...string) harness.Result {
		return harness.Run(t, append([]string{"--storage.path", n.Dir, "source"}, words...)...)
	}
	expect.Equal(t, "warning for a source that sends", command("pin", "--", group, "a").Stderr, "")
	warning := command("pin", "--", group, "b").Stderr
	if !strings.HasPrefix(warning, "warning: source b has been silent for ") {
		t.Fatalf("got %q", warning)
	}
	_, page, err := n.Get("/")
	if err != nil || !strings.Contains(page, "a → b: pin, no new samples from b") || strings.Contains(page, "pin, no gap") {
		t.Errorf("%v\n%s", err, page)
	}
	_, proposed, _ := strings.Cut(strings.TrimSuffix(warning, "`\n"), "`highlander")
	said := shellOutput(t, harness.Binary(t)+proposed, "HIGHLANDER_STORAGE_PATH="+n.Dir)
	expect.Equal(t, "unpin", said, "Group "+group+" is not pinned any more.\n")
}

// promtool makes blocks of exported dead letters, with each sample at its millisecond.
func TestPromtoolImportsDeadLetters(t *testing.T) {
	promtool := harness.Debian(t, "promtool", "prometheus")
	r := harness.NewRig(t, 1).Start()
	r.Storage.Refuse(harness.IfSeries("refused", harness.Reply{Status: 400, Body: "label value too long"}))
	n, start, want := r.Leader(), time.Now().UnixMilli(), ""
	for i := range int64(20) {
		refused, fine := harness.NewPoint("__name__", "refused", "job", `a "b"`), harness.NewPoint("__name__", "fine")
		refused.Time, refused.Value, fine.Time = start+i, float64(i)+0.25, start+i
		r.Write(n, "g", "a", refused, fine)
		want += fmt.Sprintf(`{__name__="refused", job="a \"b\""} %g %d`+"\n", refused.Value, refused.Time)
	}
	expect.Eventually(t, "dead letters", func() error {
		d, err := n.Destination("lts")
		return errors.Join(err, expect.ErrorUnless(d.Samples.DeadLetter == 20, "%+v", d))
	})
	dir := t.TempDir()
	expect.NoError(t, os.WriteFile(filepath.Join(dir, "refused.om"), []byte(n.Must("dead-letter", "export")), 0o600))
	got := shellOutput(t, fmt.Sprintf("cd %s && %s tsdb create-blocks-from openmetrics refused.om blocks >/dev/null && "+
		"mkdir -p blocks/wal && %[2]s tsdb dump blocks", dir, promtool))
	expect.Equal(t, "imported samples", got, want)
}

// After one run as root, the service's user is told whose files are in the way, and the command in the error helps.
func TestRunAsRootIsExplained(t *testing.T) {
	if os.Geteuid() != 0 {
		expect.Missing(t, "only root can run a node as two users")
	}
	home := expect.Value(os.MkdirTemp("", "hl")) // unlike those of the test, another user can reach this directory
	t.Cleanup(func() { expect.NoError(t, os.RemoveAll(home)) })
	shellOutput(t, fmt.Sprintf("cd %s && chmod 755 . && cp %s highlander && install -d -o nobody data",
		home, harness.Binary(t)), "PATH=/usr/bin:/bin")
	run := []string{
		home + "/highlander", "run", "--storage.path", home + "/data", "--storage.max-bytes", "64MiB",
		"--web.listen-address", "127.0.0.1:0", "--cluster.bind-address", "127.0.0.1:0",
	}
	asService := append([]string{"--reuid=nobody", "--regid=nogroup", "--clear-groups"}, run...)
	setpriv := harness.Debian(t, "setpriv", "util-linux")

	root := harness.Start(t, "root", run[0], run[1:]...)
	root.WaitOutput(t, "node started")
	root.Terminate(t)
	service := harness.Start(t, "service", setpriv, asService...)
	expect.Equal(t, "exit status", expect.Value(service.WaitExit(expect.Patience)), 1)
	advice := regexp.MustCompile("belongs to user root, and this node runs as user nobody: .*`sudo (.*)`").
		FindStringSubmatch(service.Output())
	if advice == nil {
		t.Fatal(service.Output())
	}
	shellOutput(t, advice[1], "PATH=/usr/bin:/bin")
	harness.Start(t, "service again", setpriv, asService...).WaitOutput(t, "node started")
}
